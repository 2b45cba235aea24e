-- Several CAs, the issuer of each certificate, and the CAs that each agent trusts.

CREATE TABLE ca (
    number INTEGER PRIMARY KEY,
    certificate BLOB NOT NULL,
    fingerprint BLOB NOT NULL UNIQUE,
    standing TEXT NOT NULL CHECK (standing IN ('waiting', 'signing', 'leaving', 'retired')),
    since_unix_s INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX ca_signing ON ca (standing) WHERE standing = 'signing';
-- An older collector that is still running knows only the first CA.
ALTER TABLE certificate ADD COLUMN ca INTEGER NOT NULL DEFAULT 1;
CREATE TABLE spoke (
    identity TEXT PRIMARY KEY,
    serial TEXT NOT NULL,
    trust BLOB NOT NULL,
    at_unix_s INTEGER NOT NULL
) STRICT;
