-- Subjects are encrypted. The old column is emptied in the background. Renaming it also makes a gateway of 0.1.0-2
-- fail on every mail, before it could send an encrypted file as an invitation.
ALTER TABLE mails RENAME COLUMN subject TO plain_subject;
ALTER TABLE mails ADD COLUMN encrypted_subject {bytes};
CREATE INDEX mails_unencrypted ON mails (id) WHERE encrypted_subject IS NULL;
ALTER TABLE deliveries ADD COLUMN encrypted BIGINT NOT NULL DEFAULT 0;
CREATE INDEX deliveries_unencrypted ON deliveries (link) WHERE encrypted = 0;
