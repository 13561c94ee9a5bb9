-- Set for a file that only one row of a mailing gets: a digest, by which a repeated upload is recognized.
ALTER TABLE portal_files ADD COLUMN personal TEXT;

CREATE TABLE mailings (
    id TEXT PRIMARY KEY,
    sender TEXT NOT NULL,
    domain TEXT NOT NULL,
    -- Empty once this user has been erased.
    author TEXT NOT NULL,
    created BIGINT NOT NULL,
    about {bytes} NOT NULL,
    -- NULL once no row can be sent any more. Until then the mailing owns its draft's files in portal_files.
    letter {bytes},
    -- When sending was last started.
    started BIGINT NOT NULL,
    -- Counts the reasons to look at the mailing again. The watcher is the number of the task that does, or 0.
    revision BIGINT NOT NULL,
    watcher BIGINT NOT NULL,
    -- The phase that the last summary has reported, and its time.
    told BIGINT NOT NULL,
    told_at BIGINT NOT NULL,
    cleanup_due BIGINT NOT NULL
);
CREATE INDEX mailings_by_sender ON mailings (lower(sender), created);
CREATE INDEX mailings_by_domain ON mailings (domain, created);
CREATE INDEX mailings_by_author ON mailings (lower(author));
CREATE INDEX mailings_by_cleanup ON mailings (cleanup_due);

CREATE TABLE mailing_rows (
    mailing TEXT NOT NULL,
    number BIGINT NOT NULL,
    recipient TEXT NOT NULL,
    content {bytes} NOT NULL,
    -- waiting, sent, or why it was not sent.
    state TEXT NOT NULL,
    detail {bytes},
    failing_since BIGINT,
    mail TEXT,
    -- How many reports its mail has had, and how many of its obstacles summaries have covered.
    reports BIGINT NOT NULL DEFAULT 0,
    told BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (mailing, number)
);
CREATE INDEX mailing_rows_by_mail ON mailing_rows (mail);
