-- The retention settings in force, and a lower value that has been asked for. 4294967295 stands for an unknown period.
CREATE TABLE retention (
    setting TEXT PRIMARY KEY,
    in_force BIGINT NOT NULL,
    lowered_to BIGINT,
    lowered_from BIGINT
);
INSERT INTO retention (setting, in_force) SELECT 'evidence.keep_days', 4294967295
WHERE EXISTS (SELECT 1 FROM mails WHERE archived = 1);
INSERT INTO retention (setting, in_force) SELECT 'evidence.keep_references', 1
WHERE EXISTS (SELECT 1 FROM mails WHERE archived = 1 AND reference_hash IS NOT NULL);

-- 1 for a period whose records a restore has lost.
ALTER TABLE outages ADD COLUMN is_gap BIGINT NOT NULL DEFAULT 0;
-- When and why the provider has corrected the record.
ALTER TABLE outages ADD COLUMN corrected BIGINT;
ALTER TABLE outages ADD COLUMN correction TEXT NOT NULL DEFAULT '';

-- When the cluster said that it can no longer decide the mail, and whether its opening has been deleted since.
ALTER TABLE mails ADD COLUMN undecidable BIGINT;
ALTER TABLE mails ADD COLUMN opening_erased BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mails_undecidable ON mails (id) WHERE undecidable IS NOT NULL AND decided IS NULL;
CREATE INDEX mails_awaited ON mails (cluster, created) WHERE undecidable IS NULL AND stage = 'sent';
