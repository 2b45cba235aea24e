-- The tables through which members coordinate.

CREATE TABLE collector (id TEXT, format BIGINT);
CREATE TABLE identity_change (number BIGINT PRIMARY KEY, body TEXT, mac BYTEA);
CREATE TABLE owner (cluster TEXT COLLATE "C" PRIMARY KEY, member TEXT, wanted_by TEXT);
