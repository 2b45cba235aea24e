-- Decisions, events, and how far each spool is stored.

CREATE TABLE head (
    cluster TEXT PRIMARY KEY,
    revision INTEGER NOT NULL,
    epoch INTEGER NOT NULL,
    last_place INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE decision (
    cluster TEXT NOT NULL,
    revision INTEGER NOT NULL,
    epoch INTEGER NOT NULL,
    writer INTEGER NOT NULL,
    number INTEGER NOT NULL,
    PRIMARY KEY (cluster, revision)
) STRICT, WITHOUT ROWID;
-- The state that results from the decisions. It is written in the same transaction.
CREATE TABLE spool (
    cluster TEXT NOT NULL,
    node TEXT NOT NULL,
    spool BLOB NOT NULL,
    up_to INTEGER NOT NULL,
    events INTEGER NOT NULL,
    PRIMARY KEY (cluster, node, spool)
) STRICT, WITHOUT ROWID;
CREATE TABLE event (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    node TEXT NOT NULL,
    spool BLOB NOT NULL,
    number INTEGER NOT NULL,
    last INTEGER NOT NULL,
    kept_unix_ms INTEGER NOT NULL,
    body BLOB NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX event_key ON event (cluster, node, spool, number);
