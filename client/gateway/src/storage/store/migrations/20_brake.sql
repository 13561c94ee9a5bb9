-- The user who has stopped or withdrawn the mailing. Empty once this user has been erased.
ALTER TABLE mailings ADD COLUMN stopped_by TEXT;
