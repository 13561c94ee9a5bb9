CREATE TABLE return_paths (
    id TEXT PRIMARY KEY,
    mail TEXT NOT NULL,
    purpose TEXT NOT NULL,
    envelope_id TEXT NOT NULL
);
CREATE INDEX return_paths_by_mail ON return_paths (mail);

ALTER TABLE reports ADD COLUMN happened BIGINT NOT NULL DEFAULT 0;

-- 1 until the cleanup has decided whether the mail's opening stays.
ALTER TABLE mails ADD COLUMN opening_expires BIGINT NOT NULL DEFAULT 1;
CREATE INDEX mails_with_opening ON mails (created) WHERE opening_expires = 1 AND archived = 0;

-- An existing endpoint may reject a type of event that it doesn't know.
UPDATE api_webhooks SET events = 'mail.sent mail.accepted mail.refused mail.expired mail.withdrawn mail.undeliverable'
WHERE events = '';
