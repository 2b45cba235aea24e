-- Event storage per node.

-- The size of a node's events, including 100 bytes per row. A noisy node evicts its own events first.
CREATE TABLE event_share (
    cluster TEXT NOT NULL,
    node TEXT NOT NULL,
    events INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    -- The node has no event before this place.
    first_place INTEGER NOT NULL,
    PRIMARY KEY (cluster, node)
) STRICT, WITHOUT ROWID;
INSERT INTO event_share
    SELECT cluster, node, COUNT(*), SUM(LENGTH(body) + 100), MIN(place) FROM event GROUP BY cluster, node;
ALTER TABLE head DROP COLUMN event_bytes;
