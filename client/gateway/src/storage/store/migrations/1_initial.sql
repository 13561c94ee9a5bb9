-- The schema of 0.1.0-2. That version recorded no number and created each table when a part first needed it, so any of
-- them may exist already.

CREATE TABLE IF NOT EXISTS mails (
    id TEXT PRIMARY KEY,
    fingerprint TEXT NOT NULL UNIQUE,
    sender TEXT NOT NULL,
    domain TEXT NOT NULL,
    recipient TEXT NOT NULL,
    subject TEXT NOT NULL,
    message_id TEXT NOT NULL,
    language TEXT NOT NULL,
    cluster TEXT NOT NULL,
    exchange TEXT NOT NULL,
    protocol BIGINT NOT NULL,
    created BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    stage TEXT NOT NULL,
    decided BIGINT,
    detail TEXT NOT NULL
);
CREATE INDEX IF NOT EXISTS mails_by_exchange ON mails (exchange);
CREATE INDEX IF NOT EXISTS mails_by_sender ON mails (sender, created, id);
CREATE INDEX IF NOT EXISTS mails_by_domain ON mails (domain, created, id);
CREATE INDEX IF NOT EXISTS mails_by_expiry ON mails (expires);

CREATE TABLE IF NOT EXISTS deliveries (
    link TEXT PRIMARY KEY,
    exchange TEXT NOT NULL UNIQUE,
    cluster TEXT NOT NULL,
    sender TEXT NOT NULL,
    recipient TEXT NOT NULL,
    language TEXT NOT NULL,
    protocol BIGINT NOT NULL,
    created BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    identity {bytes},
    verdict BIGINT,
    token {bytes}
);
CREATE INDEX IF NOT EXISTS deliveries_by_expiry ON deliveries (expires);

CREATE TABLE IF NOT EXISTS tasks (
    name TEXT PRIMARY KEY,
    due BIGINT NOT NULL,
    tries BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS tasks_by_time ON tasks (due);
CREATE INDEX IF NOT EXISTS tasks_by_kind ON tasks (substr(name, 1, 7), due);

CREATE TABLE IF NOT EXISTS customers (
    address TEXT PRIMARY KEY,
    hash TEXT NOT NULL,
    identity {bytes} NOT NULL,
    created BIGINT NOT NULL,
    renewed BIGINT NOT NULL,
    ends BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS customers_by_hash ON customers (hash);

CREATE TABLE IF NOT EXISTS directories (
    domain TEXT PRIMARY KEY,
    answered BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS pickup_codes (
    link TEXT PRIMARY KEY,
    code {bytes} NOT NULL,
    made BIGINT NOT NULL,
    counted_from BIGINT NOT NULL,
    sent BIGINT NOT NULL,
    wrong BIGINT NOT NULL,
    closed_until BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS pickup_sessions (
    cookie TEXT PRIMARY KEY,
    link TEXT NOT NULL,
    ends BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS pickup_sessions_by_end ON pickup_sessions (ends);

CREATE TABLE IF NOT EXISTS api_keys (
    id TEXT PRIMARY KEY,
    hash TEXT NOT NULL UNIQUE,
    owner TEXT NOT NULL,
    name TEXT NOT NULL,
    created BIGINT NOT NULL,
    used BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS api_keys_by_owner ON api_keys (owner);

CREATE TABLE IF NOT EXISTS api_requests (
    name TEXT PRIMARY KEY,
    request TEXT NOT NULL,
    created BIGINT NOT NULL,
    lease BIGINT NOT NULL,
    answer {bytes}
);
CREATE INDEX IF NOT EXISTS api_requests_by_time ON api_requests (created);

CREATE TABLE IF NOT EXISTS api_webhooks (
    id TEXT PRIMARY KEY,
    owner TEXT NOT NULL,
    url TEXT NOT NULL,
    events TEXT NOT NULL,
    secret {bytes} NOT NULL,
    created BIGINT NOT NULL,
    failing BIGINT NOT NULL,
    failure TEXT NOT NULL,
    disabled BIGINT NOT NULL
);
CREATE INDEX IF NOT EXISTS api_webhooks_by_owner ON api_webhooks (owner);
CREATE TABLE IF NOT EXISTS api_calls (
    event TEXT NOT NULL,
    webhook TEXT NOT NULL,
    created BIGINT NOT NULL,
    due BIGINT NOT NULL,
    tries BIGINT NOT NULL,
    PRIMARY KEY (event, webhook)
);
CREATE INDEX IF NOT EXISTS api_calls_by_webhook ON api_calls (webhook, due);
