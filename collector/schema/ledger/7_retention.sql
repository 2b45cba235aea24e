-- Retention.

-- Only the most recent spools of a node are remembered. If a forgotten spool returns, its events are stored twice.
DROP INDEX event_key;
ALTER TABLE spool ADD COLUMN last_place INTEGER NOT NULL DEFAULT 0;
-- The size of a cluster's events, including 100 bytes per row.
ALTER TABLE head ADD COLUMN event_bytes INTEGER NOT NULL DEFAULT 0;
UPDATE head SET event_bytes =
    (SELECT COALESCE(SUM(LENGTH(body) + 100), 0) FROM event WHERE event.cluster = head.cluster);
-- The time of the last search for expired rows.
CREATE TABLE retention (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    looked_unix_ms INTEGER NOT NULL
) STRICT;
