-- The members of a collector on PostgreSQL, and the replicated changes.

CREATE TABLE member (name TEXT PRIMARY KEY, fleet TEXT NOT NULL, enrolment TEXT NOT NULL) STRICT;
CREATE TABLE replica (member TEXT NOT NULL) STRICT;
CREATE TABLE identity_change (number INTEGER PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) STRICT;
CREATE INDEX IF NOT EXISTS certificate_key ON certificate (key_hash);
CREATE INDEX IF NOT EXISTS certificate_end ON certificate (not_after_unix_s);
