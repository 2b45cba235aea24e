-- Identities.

-- The collector, with the certificate of its CA.
CREATE TABLE collector (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    id TEXT NOT NULL,
    epoch INTEGER NOT NULL,
    ca BLOB NOT NULL,
    -- Separated by spaces. Members have their own.
    addresses TEXT NOT NULL,
    -- A random number that each change to the identities replaces.
    stamp INTEGER NOT NULL,
    made_unix_s INTEGER NOT NULL,
    backup_unix_s INTEGER
) STRICT;
CREATE TABLE member (name TEXT PRIMARY KEY, addresses TEXT NOT NULL) STRICT;

CREATE TABLE cluster (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    since_unix_s INTEGER NOT NULL
) STRICT;
CREATE TABLE node (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    standing TEXT NOT NULL CHECK (standing IN ('enrolled', 'left', 'revoked', 'removed')),
    since_unix_s INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
-- The names in corosync.conf that most nodes agree on.
CREATE TABLE nodelist (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

CREATE TABLE token (
    id TEXT PRIMARY KEY,
    secret_hash BLOB NOT NULL UNIQUE,
    cluster TEXT,
    replaces TEXT CHECK (replaces IS NULL OR cluster IS NOT NULL),
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    uses_left INTEGER NOT NULL,
    revoked_unix_s INTEGER
) STRICT;
CREATE TABLE certificate (
    serial TEXT PRIMARY KEY,
    fingerprint BLOB NOT NULL UNIQUE,
    der BLOB NOT NULL,
    identity TEXT NOT NULL,
    key_hash BLOB NOT NULL,
    token TEXT,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    revoked_unix_s INTEGER,
    revoked_why TEXT
) STRICT;
CREATE INDEX certificate_identity ON certificate (identity);
CREATE INDEX certificate_key ON certificate (key_hash);

-- Login links, sessions and keys of the web page.
CREATE TABLE access_token (
    secret_hash BLOB PRIMARY KEY,
    kind TEXT NOT NULL,
    holder TEXT NOT NULL,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER,
    -- The order in which they were made.
    number INTEGER NOT NULL
) STRICT;
-- Passwords of the web page, as Argon2id in the PHC format. Each logs in as the identity that set it.
CREATE TABLE password (
    name TEXT PRIMARY KEY,
    identity TEXT NOT NULL,
    hash TEXT NOT NULL
) STRICT;
-- The provider's user that each account is bound to.
CREATE TABLE login_binding (
    name TEXT PRIMARY KEY,
    issuer TEXT NOT NULL,
    subject TEXT NOT NULL,
    UNIQUE (issuer, subject)
) STRICT;

-- The ledger.

CREATE TABLE head (
    cluster TEXT PRIMARY KEY,
    revision INTEGER NOT NULL,
    epoch INTEGER NOT NULL,
    last_place INTEGER NOT NULL,
    -- Incident numbers and fault ids are never reused, even after all incidents have been deleted.
    last_incident INTEGER NOT NULL,
    last_fault INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE decision (
    cluster TEXT NOT NULL,
    revision INTEGER NOT NULL,
    epoch INTEGER NOT NULL,
    writer INTEGER NOT NULL,
    number INTEGER NOT NULL,
    PRIMARY KEY (cluster, revision)
) STRICT, WITHOUT ROWID;

-- How far each spool is stored. Only the most recent spools of a node are remembered. If a forgotten one returns, its events are stored twice.
CREATE TABLE spool (
    cluster TEXT NOT NULL,
    node TEXT NOT NULL,
    spool BLOB NOT NULL,
    up_to INTEGER NOT NULL,
    events INTEGER NOT NULL,
    last_place INTEGER NOT NULL,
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

-- Each fault as it is now. Faults with the same number are one incident.
CREATE TABLE fault (
    cluster TEXT NOT NULL,
    id INTEGER NOT NULL,
    -- The place of its last change.
    place INTEGER NOT NULL,
    closed_unix_ms INTEGER,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, id)
) STRICT;
CREATE INDEX fault_closed ON fault (cluster, closed_unix_ms);
-- The history of faults. It is only shown.
CREATE TABLE transition (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    fault INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT, WITHOUT ROWID;
CREATE INDEX transition_fault ON transition (cluster, fault, place);
-- Each maintenance as it is now. There are few, so none is ever deleted. The columns say enough to end one whose body cannot be read.
CREATE TABLE maintenance (
    cluster TEXT NOT NULL,
    number INTEGER NOT NULL,
    is_open INTEGER NOT NULL,
    began_unix_ms INTEGER NOT NULL,
    -- Separated by spaces. Empty for a switch.
    nodes TEXT NOT NULL,
    switch TEXT,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, number)
) STRICT;
-- The latest updates that damaged a node.
CREATE TABLE regression (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT;
-- The latest rollout.
CREATE TABLE rollout (cluster TEXT PRIMARY KEY, number INTEGER NOT NULL, body TEXT NOT NULL) STRICT;
-- The messages that wait, what each receiver has been sent, and the mutes.
CREATE TABLE alert (
    cluster TEXT NOT NULL,
    name TEXT NOT NULL,
    -- The thread of a message that waits, and otherwise 0.
    thread INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

-- Measurements over time. A row holds an hour of one cluster, or a day after it was downsampled.
CREATE TABLE trend (
    cluster TEXT NOT NULL,
    -- When the recording of this row began.
    began_unix_ms INTEGER NOT NULL,
    step_minutes INTEGER NOT NULL,
    -- The period that the content covers, in minutes since 1970. Rows can overlap.
    from_minute INTEGER NOT NULL,
    to_minute INTEGER NOT NULL,
    -- Deflated JSON.
    body BLOB NOT NULL,
    PRIMARY KEY (cluster, began_unix_ms)
) STRICT;
-- The time of the last search for expired rows.
CREATE TABLE retention (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    looked_unix_ms INTEGER NOT NULL
) STRICT;

-- Used only on PostgreSQL.

-- Who holds each cluster's advisory lock: see clusters/locks.rs.
CREATE TABLE owner (cluster TEXT PRIMARY KEY, member TEXT NOT NULL, wanted_by TEXT NOT NULL) STRICT;
-- Always empty: sql_backend/postgres.rs writes to it at the end of each read.
CREATE TABLE barrier (one INTEGER) STRICT;
