-- Maintenance leases.

-- There are few lease steps, so none is ever deleted.
CREATE TABLE lease_step (
    cluster TEXT NOT NULL,
    place INTEGER NOT NULL,
    body TEXT NOT NULL,
    PRIMARY KEY (cluster, place)
) STRICT, WITHOUT ROWID;
