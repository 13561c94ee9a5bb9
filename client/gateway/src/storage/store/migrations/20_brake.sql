-- The user who has stopped or withdrawn the mailing since its last start, and when. Empty once she has been erased.
ALTER TABLE mailings ADD COLUMN stopped_by TEXT;
ALTER TABLE mailings ADD COLUMN stopped BIGINT;
-- The last start after which its sender has been told of a delay, or had none.
ALTER TABLE mailings ADD COLUMN checked BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mailings_unchecked ON mailings (started) WHERE checked < started;

-- Keeps back an invitation that has not left: 1 after a stop, 2 after a withdrawal.
ALTER TABLE mailing_rows ADD COLUMN held BIGINT NOT NULL DEFAULT 0;
-- Set while its invitation is being offered to the relay.
ALTER TABLE mailing_rows ADD COLUMN offered BIGINT;
CREATE INDEX mailing_rows_offered ON mailing_rows (mailing) WHERE offered IS NOT NULL;
-- 1 once a download of the letters for the post has had it.
ALTER TABLE mailing_rows ADD COLUMN downloaded BIGINT NOT NULL DEFAULT 0;
-- 1 once its failure has been marked as handled, whatever is reported later.
ALTER TABLE mailing_rows ADD COLUMN handled BIGINT NOT NULL DEFAULT 0;

-- 1 once the invitation's delay is on record, and 2 if its sender needs no further notice of that.
ALTER TABLE mails ADD COLUMN delay BIGINT NOT NULL DEFAULT 0;
