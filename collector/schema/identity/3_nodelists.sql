-- Nodelists, nodes that left them, and who requested a token.

CREATE TABLE nodelist (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
INSERT INTO nodelist SELECT cluster, name FROM node WHERE standing IN ('enrolled', 'let_go');
CREATE TABLE node_3 (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    standing TEXT NOT NULL CHECK (standing IN ('enrolled', 'left', 'revoked', 'let_go', 'removed')),
    since_unix_s INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
INSERT INTO node_3 SELECT cluster, name, standing, since_unix_s FROM node;
DROP TABLE node;
ALTER TABLE node_3 RENAME TO node;
ALTER TABLE token ADD COLUMN asked_by TEXT;
-- Record the join token in all certificates of a node, not only in the first.
UPDATE certificate SET token = (
    SELECT first.token FROM certificate AS first
    WHERE first.identity = certificate.identity AND first.token IS NOT NULL
      AND first.made_unix_s <= certificate.made_unix_s
    ORDER BY first.made_unix_s DESC LIMIT 1
) WHERE token IS NULL;
CREATE INDEX certificate_token ON certificate (token);
