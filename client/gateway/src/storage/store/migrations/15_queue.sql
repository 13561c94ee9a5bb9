-- A program may use schema `version` if its own is at least `oldest`.
CREATE TABLE schema_compatibility (
    version BIGINT PRIMARY KEY,
    oldest BIGINT NOT NULL
);

-- 1 for a withdrawal on request, and for a poll after an answer.
ALTER TABLE tasks ADD COLUMN awaited BIGINT NOT NULL DEFAULT 0;
UPDATE tasks SET awaited = 1 WHERE name LIKE 'withdraw:%' AND (
    SELECT detail = '' OR EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = 'staff_withdraw')
    FROM mails WHERE id = substr(name, 10)
);
-- Set while a task is due and waits for a worker: see task_order.rs.
ALTER TABLE tasks ADD COLUMN class BIGINT;
ALTER TABLE tasks ADD COLUMN lane TEXT;
ALTER TABLE tasks ADD COLUMN turn BIGINT;
DROP INDEX tasks_by_kind;
DROP INDEX tasks_by_time;
CREATE INDEX tasks_by_time ON tasks (due) WHERE class IS NULL;
CREATE INDEX tasks_by_turn ON tasks (class, turn) WHERE class IS NOT NULL;
CREATE INDEX tasks_by_lane ON tasks (lane, turn) WHERE lane IS NOT NULL;

-- When a cleanup last completed, or else when the first one began. At most one row.
CREATE TABLE cleanups (
    id BIGINT PRIMARY KEY,
    completed BIGINT NOT NULL
);

-- 1 once the cleanup has seen that the row belongs to a mail, with which it is removed.
ALTER TABLE mail_sizes ADD COLUMN has_mail BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mail_sizes_unchecked ON mail_sizes (created) WHERE has_mail = 0;
ALTER TABLE deliveries ADD COLUMN has_mail BIGINT NOT NULL DEFAULT 0;
CREATE INDEX deliveries_unchecked ON deliveries (expires) WHERE has_mail = 0;

CREATE INDEX mails_unsent ON mails (stage) WHERE stage = 'sealed';
CREATE INDEX mails_by_opening_days ON mails (opening_days, domain) WHERE opening_expires = 1 AND archived = 0;

-- What a domain had until this time belongs to a former owner.
CREATE TABLE closed_accounts (
    closed_domain TEXT NOT NULL,
    closed BIGINT NOT NULL,
    PRIMARY KEY (closed_domain, closed)
);
-- Set when the account is closed.
ALTER TABLE retired_identities ADD COLUMN domain TEXT NOT NULL DEFAULT '';

-- Kept only for a domain that has a limit. `day` counts from 1970, in UTC.
CREATE TABLE daily_counts (
    domain TEXT NOT NULL,
    day BIGINT NOT NULL,
    mails BIGINT NOT NULL,
    sms_mails BIGINT NOT NULL,
    PRIMARY KEY (day, domain)
);
