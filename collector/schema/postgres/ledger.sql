-- The ledger. Its tables have the same columns, in the same order, as those in ../ledger.

CREATE TABLE head (
    cluster TEXT COLLATE "C",
    revision BIGINT,
    epoch BIGINT,
    last_place BIGINT,
    last_incident BIGINT,
    last_fault BIGINT,
    PRIMARY KEY (cluster)
);

CREATE TABLE decision (
    cluster TEXT COLLATE "C",
    revision BIGINT,
    epoch BIGINT,
    writer BIGINT,
    number BIGINT,
    PRIMARY KEY (cluster, revision)
);

CREATE TABLE spool (
    cluster TEXT COLLATE "C",
    node TEXT,
    spool BYTEA,
    up_to BIGINT,
    events BIGINT,
    last_place BIGINT,
    PRIMARY KEY (cluster, node, spool)
);

CREATE TABLE event (
    cluster TEXT COLLATE "C",
    place BIGINT,
    node TEXT,
    spool BYTEA,
    number BIGINT,
    last BIGINT,
    kept_unix_ms BIGINT,
    body BYTEA,
    PRIMARY KEY (cluster, place)
);

CREATE TABLE event_share (
    cluster TEXT COLLATE "C",
    node TEXT,
    events BIGINT,
    bytes BIGINT,
    first_place BIGINT,
    PRIMARY KEY (cluster, node)
);

CREATE TABLE transition (
    cluster TEXT COLLATE "C",
    place BIGINT,
    fault BIGINT,
    at_unix_ms BIGINT,
    closes BIGINT,
    body TEXT,
    PRIMARY KEY (cluster, place)
);

CREATE TABLE lease_step (
    cluster TEXT COLLATE "C",
    place BIGINT,
    body TEXT,
    PRIMARY KEY (cluster, place)
);

CREATE TABLE alert_step (
    cluster TEXT COLLATE "C",
    place BIGINT,
    at_unix_ms BIGINT,
    message BIGINT,
    head BIGINT,
    body TEXT,
    PRIMARY KEY (cluster, place)
);

CREATE TABLE trend (
    cluster TEXT COLLATE "C",
    began_unix_ms BIGINT,
    step_minutes BIGINT,
    from_minute BIGINT,
    to_minute BIGINT,
    body BYTEA,
    PRIMARY KEY (cluster, began_unix_ms)
);

CREATE INDEX transition_fault ON transition (cluster, fault, place);
CREATE TABLE retention (one BIGINT PRIMARY KEY, looked_unix_ms BIGINT);
-- Always empty: sql_backend/postgres.rs writes to it at the end of each read.
CREATE TABLE barrier (one BIGINT);
