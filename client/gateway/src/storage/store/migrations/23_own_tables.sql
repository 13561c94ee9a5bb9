-- Gives each fact a table or a column of its own. Earlier gateways can't use the result.

CREATE TABLE erasures (
    exchange TEXT PRIMARY KEY,
    erased BIGINT NOT NULL
);
INSERT INTO erasures (exchange, erased)
    SELECT exchange,
        COALESCE((SELECT MIN(happened) FROM timeline WHERE exchange = deliveries.exchange AND step = 'erased'), 0)
    FROM deliveries WHERE lower(recipient) = 'erased@erased.invalid' AND created = 0;
DELETE FROM deliveries WHERE exchange IN (SELECT exchange FROM erasures);
-- Stored API responses and failed submissions may still have the content of these mails.
INSERT INTO tasks (name, due, tries)
    SELECT 'erase:' || exchange, {now}, 0 FROM erasures WHERE exchange IN (SELECT exchange FROM mails)
    ON CONFLICT DO NOTHING;

-- A restore by 0.8.0 raised no counter, and left only the time at which it recorded the lost period.
CREATE TABLE generation (
    id BIGINT PRIMARY KEY,
    number BIGINT NOT NULL
);
INSERT INTO generation (id, number)
    SELECT 1, number FROM (
        SELECT last_number AS number FROM event_feed WHERE id = 2
        UNION ALL SELECT recorded FROM outages WHERE is_gap = 1
    ) AS candidates ORDER BY number DESC LIMIT 1;
DELETE FROM event_feed WHERE id = 2;

CREATE TABLE rate_limits (
    name TEXT PRIMARY KEY,
    attempts BIGINT NOT NULL,
    ends BIGINT NOT NULL
);
INSERT INTO rate_limits (name, attempts, ends)
    SELECT link, 1, closed_until FROM pickup_codes
    WHERE link LIKE 'links:%' OR link LIKE 'notified/%' OR link LIKE 'delays %'
    UNION ALL SELECT link, sent, counted_from + 3600000 FROM pickup_codes WHERE link LIKE 'confirm-to:%';
DELETE FROM pickup_codes WHERE link IN (SELECT name FROM rate_limits);
-- Earlier releases kept files without a row for ever, so the provider gets a week to save them.
INSERT INTO rate_limits (name, attempts, ends)
    SELECT 'orphan search', 1, CAST({now} AS BIGINT) + 604800000 WHERE EXISTS (SELECT 1 FROM file_store)
    OR EXISTS (SELECT 1 FROM customers);

DROP INDEX pickup_codes_by_return_id;
ALTER TABLE pickup_codes RENAME TO one_time_codes;
ALTER TABLE one_time_codes RENAME COLUMN link TO purpose;
CREATE INDEX one_time_codes_by_return_id ON one_time_codes (return_id);

CREATE TABLE portal_codes (
    digest TEXT PRIMARY KEY,
    address_hash TEXT NOT NULL,
    ends BIGINT NOT NULL,
    session_secret {bytes} NOT NULL,
    is_redeemed BIGINT NOT NULL
);
CREATE INDEX portal_codes_by_address ON portal_codes (address_hash, ends);
INSERT INTO portal_codes (digest, address_hash, ends, session_secret, is_redeemed)
    SELECT digest, substr(link, 8), ends, content, CASE WHEN link = '' THEN 1 ELSE 0 END FROM pickup_logins
    WHERE link LIKE 'portal:%' OR link = '';
DELETE FROM pickup_logins WHERE digest IN (SELECT digest FROM portal_codes);

ALTER TABLE api_keys ADD COLUMN purpose TEXT NOT NULL DEFAULT 'send';
UPDATE api_keys SET purpose = 'receive', hash = substr(hash, 9) WHERE hash LIKE 'receive:%';

ALTER TABLE usage_counts RENAME TO old_usage_counts;
CREATE TABLE usage_counts (
    domain TEXT NOT NULL,
    month TEXT NOT NULL,
    sender TEXT NOT NULL,
    account_closed BIGINT NOT NULL DEFAULT 0,
    shard BIGINT NOT NULL,
    mails BIGINT NOT NULL,
    sms BIGINT NOT NULL,
    PRIMARY KEY (domain, month, sender, account_closed, shard)
);
INSERT INTO usage_counts (domain, month, sender, account_closed, shard, mails, sms)
    SELECT domain, month, sender, shard / 8, shard % 8, mails, sms FROM old_usage_counts;
DROP TABLE old_usage_counts;

DROP INDEX mails_held;
DROP INDEX mails_with_opening;
ALTER TABLE mails ADD COLUMN bounce TEXT;
UPDATE mails SET bounce = detail WHERE detail <> '';
ALTER TABLE mails DROP COLUMN detail;
ALTER TABLE mails DROP COLUMN opening_erased;
ALTER TABLE mails DROP COLUMN opening_from_outcome;
ALTER TABLE mails RENAME COLUMN held_until TO kept_until;
CREATE INDEX mails_by_kept_until ON mails (kept_until) WHERE kept_until > 0;
CREATE INDEX mails_with_opening ON mails ((COALESCE(decided, created))) WHERE opening_expires = 1 AND archived = 0;

ALTER TABLE mailing_rows RENAME COLUMN held TO brake;

-- Releases up to 0.8.0 stored such an entry beside each disabled link, for their predecessors.
DELETE FROM timeline WHERE step = 'outage';

ALTER TABLE deliveries ADD COLUMN kept_until BIGINT;
ALTER TABLE deliveries ADD COLUMN options {bytes};
CREATE INDEX deliveries_without_sender ON deliveries (expires) WHERE kept_until IS NOT NULL;

ALTER TABLE received_mails ADD COLUMN hashes {bytes};
CREATE INDEX deliveries_by_sender ON deliveries (lower(sender));
CREATE INDEX received_by_sender ON received_mails (lower(sender));

CREATE TABLE acts (
    name TEXT PRIMARY KEY,
    pending TEXT
);
CREATE INDEX acts_pending ON acts (name) WHERE pending IS NOT NULL;
