-- 1 if an invitation was waiting when the records ended that a restore has brought back.
ALTER TABLE mails ADD COLUMN restored BIGINT NOT NULL DEFAULT 0;
-- When a first invitation was offered to the relay, unless the relay is known not to have taken it.
ALTER TABLE return_paths ADD COLUMN offered BIGINT;
-- 1 once the provider has disabled the recipient's link while the mail was open.
ALTER TABLE mails ADD COLUMN link_disabled BIGINT NOT NULL DEFAULT 0;
