-- The audit log, a hash chain.

CREATE TABLE audit (
    number INTEGER PRIMARY KEY,
    at_unix_s INTEGER NOT NULL,
    who TEXT NOT NULL,
    origin TEXT,
    did TEXT NOT NULL,
    hash TEXT NOT NULL
) STRICT;
CREATE TABLE audit_ends (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    before INTEGER NOT NULL,
    before_hash TEXT NOT NULL,
    newest INTEGER NOT NULL,
    newest_hash TEXT NOT NULL,
    logged INTEGER NOT NULL
) STRICT;
INSERT INTO audit_ends VALUES (1, 0, '', 0, '', 0);
