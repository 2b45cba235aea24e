-- The time of the newest backup.

ALTER TABLE collector ADD COLUMN backup_unix_s INTEGER;
