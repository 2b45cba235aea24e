-- Login links, sessions and keys of the web page.

CREATE TABLE access_token (
    secret_hash BLOB PRIMARY KEY,
    kind TEXT NOT NULL,
    holder TEXT NOT NULL,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER
) STRICT;
