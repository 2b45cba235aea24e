-- The provider's user that each account is bound to, and the last use of a replaced certificate.

CREATE TABLE login_binding (
    name TEXT PRIMARY KEY,
    issuer TEXT NOT NULL,
    subject TEXT NOT NULL,
    UNIQUE (issuer, subject)
) STRICT;
ALTER TABLE certificate ADD COLUMN reused_unix_s INTEGER;
ALTER TABLE certificate ADD COLUMN reused_from TEXT;
