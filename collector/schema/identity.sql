-- The collector, with the certificate of its CA.
CREATE TABLE collector (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    id TEXT NOT NULL,
    epoch INTEGER NOT NULL,
    ca BLOB NOT NULL,
    made_unix_s INTEGER NOT NULL,
    backup_unix_s INTEGER
) STRICT;
CREATE TABLE address (
    place INTEGER PRIMARY KEY,
    text TEXT NOT NULL
) STRICT;

CREATE TABLE cluster (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    since_unix_s INTEGER NOT NULL
) STRICT;
CREATE TABLE node (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    standing TEXT NOT NULL CHECK (standing IN ('enrolled', 'left', 'revoked', 'removed')),
    since_unix_s INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
-- The names in corosync.conf that most nodes agree on.
CREATE TABLE nodelist (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

CREATE TABLE token (
    id TEXT PRIMARY KEY,
    secret_hash BLOB NOT NULL UNIQUE,
    cluster TEXT,
    replaces TEXT CHECK (replaces IS NULL OR cluster IS NOT NULL),
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    uses_left INTEGER NOT NULL,
    revoked_unix_s INTEGER
) STRICT;
CREATE TABLE certificate (
    serial TEXT PRIMARY KEY,
    fingerprint BLOB NOT NULL UNIQUE,
    der BLOB NOT NULL,
    identity TEXT NOT NULL,
    key_hash BLOB NOT NULL,
    token TEXT,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    revoked_unix_s INTEGER,
    revoked_why TEXT
) STRICT;
CREATE INDEX certificate_identity ON certificate (identity);
CREATE INDEX certificate_key ON certificate (key_hash);

-- Login links, sessions and keys of the web page.
CREATE TABLE access_token (
    secret_hash BLOB PRIMARY KEY,
    kind TEXT NOT NULL,
    holder TEXT NOT NULL,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER
) STRICT;
-- Passwords of the web page, as Argon2id in the PHC format. Each logs in as the identity that set it.
CREATE TABLE password (
    name TEXT PRIMARY KEY,
    identity TEXT NOT NULL,
    hash TEXT NOT NULL
) STRICT;
-- The provider's user that each account is bound to.
CREATE TABLE login_binding (
    name TEXT PRIMARY KEY,
    issuer TEXT NOT NULL,
    subject TEXT NOT NULL,
    UNIQUE (issuer, subject)
) STRICT;

-- The members of a collector on PostgreSQL, and the replicated changes.
CREATE TABLE member (name TEXT PRIMARY KEY, addresses TEXT NOT NULL) STRICT;
CREATE TABLE replica (member TEXT NOT NULL) STRICT;
CREATE TABLE identity_change (number INTEGER PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) STRICT;
