-- Alerts and mutes.

-- `message` is the pending, delivered or abandoned message, and 0 for mutes.
-- `head` is the leading incident of a pending message.
CREATE TABLE alert_step (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    at_unix_ms INTEGER NOT NULL,
    message INTEGER NOT NULL,
    head INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT, WITHOUT ROWID;
