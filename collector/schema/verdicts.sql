-- Verdicts, and the deduplicated facts that they were based on.

CREATE TABLE piece (
    id INTEGER PRIMARY KEY,
    hash BLOB NOT NULL UNIQUE,
    used_unix_ms INTEGER NOT NULL,
    body TEXT NOT NULL
) STRICT;
CREATE TABLE verdict (
    cluster TEXT NOT NULL,
    id TEXT NOT NULL,
    at_unix_ms INTEGER NOT NULL,
    asker TEXT NOT NULL,
    sentence TEXT NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, id)
) STRICT, WITHOUT ROWID;
CREATE INDEX verdict_at ON verdict (at_unix_ms);
