ALTER TABLE mails ADD COLUMN options {bytes};
ALTER TABLE mails ADD COLUMN reference_hash TEXT;
CREATE INDEX mails_by_reference ON mails (reference_hash, created, id) WHERE reference_hash IS NOT NULL;
CREATE INDEX mails_by_recipient ON mails (lower(recipient), created, id);

CREATE TABLE pickup_logins (
    digest TEXT PRIMARY KEY,
    link TEXT NOT NULL,
    ends BIGINT NOT NULL,
    content {bytes} NOT NULL
);
CREATE INDEX pickup_logins_by_link ON pickup_logins (link, ends);

CREATE TABLE api_events (
    mail TEXT NOT NULL,
    stage TEXT NOT NULL,
    sender TEXT NOT NULL,
    domain TEXT NOT NULL,
    created BIGINT NOT NULL,
    PRIMARY KEY (mail, stage)
);
CREATE INDEX api_events_by_sender ON api_events (sender, created);
CREATE INDEX api_events_by_domain ON api_events (domain, created);

ALTER TABLE api_webhooks ADD COLUMN old_secret {bytes};
ALTER TABLE api_webhooks ADD COLUMN old_secret_until BIGINT NOT NULL DEFAULT 0;

-- A sender has several rows a month, so that her concurrent submissions don't wait for one row lock.
CREATE TABLE usage_counts (
    domain TEXT NOT NULL,
    month TEXT NOT NULL,
    sender TEXT NOT NULL,
    shard BIGINT NOT NULL,
    mails BIGINT NOT NULL,
    sms BIGINT NOT NULL,
    PRIMARY KEY (domain, month, sender, shard)
);
