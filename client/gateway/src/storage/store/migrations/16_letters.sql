-- 1 if the days of a mailed opening count from the outcome. Earlier mails keep the date that their senders were told.
ALTER TABLE mails ADD COLUMN opening_from_outcome BIGINT NOT NULL DEFAULT 0;
DROP INDEX mails_with_opening;
CREATE INDEX mails_with_opening ON mails ((CASE WHEN opening_from_outcome = 1 THEN decided ELSE created END))
WHERE opening_expires = 1 AND archived = 0;

-- The references of the mails after this id still lack the terms that 0.5.0 has added. At most one row.
CREATE TABLE reindexing (
    last_mail TEXT PRIMARY KEY
);
INSERT INTO reindexing (last_mail) SELECT '' WHERE EXISTS (SELECT 1 FROM reference_terms);
