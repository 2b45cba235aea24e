-- Incident transitions.

-- Incident numbers and fault ids are never reused, even after all incidents have been deleted.
ALTER TABLE head ADD COLUMN last_incident INTEGER NOT NULL DEFAULT 0;
ALTER TABLE head ADD COLUMN last_fault INTEGER NOT NULL DEFAULT 0;
CREATE TABLE transition (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    fault INTEGER NOT NULL,
    at_unix_ms INTEGER NOT NULL,
    closes INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT, WITHOUT ROWID;
CREATE INDEX transition_fault ON transition (cluster, fault, place);
