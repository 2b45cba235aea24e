-- Measurements over time.

-- A row holds an hour of one cluster, or a day after it was downsampled.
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
