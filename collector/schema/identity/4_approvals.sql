-- The Proxmox CA of each cluster, and approvals of new nodes.

ALTER TABLE cluster ADD COLUMN machine_ca BLOB;
UPDATE node SET standing = 'revoked' WHERE standing = 'let_go';
DROP TABLE token_name;
CREATE TABLE approval (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    key TEXT NOT NULL,
    since_unix_s INTEGER NOT NULL,
    said_yes INTEGER NOT NULL,
    PRIMARY KEY (cluster, name, key)
) STRICT;
