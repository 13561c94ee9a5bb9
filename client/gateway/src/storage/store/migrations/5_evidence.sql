ALTER TABLE mails ADD COLUMN posted BIGINT;
-- 1 once the content is gone, and only the evidence is kept.
ALTER TABLE mails ADD COLUMN archived BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mails_with_content ON mails (expires) WHERE archived = 0;

CREATE TABLE postings (
    exchange TEXT PRIMARY KEY,
    proof {bytes} NOT NULL
);

CREATE TABLE timeline (
    exchange TEXT NOT NULL,
    step TEXT NOT NULL,
    happened BIGINT NOT NULL,
    detail TEXT NOT NULL,
    PRIMARY KEY (exchange, step, happened)
);
