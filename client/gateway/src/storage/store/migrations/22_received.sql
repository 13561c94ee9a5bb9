-- A customer's register of the mails to him. It shares the timeline and the files with `mails`.
CREATE TABLE received_mails (
    exchange TEXT PRIMARY KEY,
    cluster TEXT NOT NULL,
    sender TEXT NOT NULL,
    recipient TEXT NOT NULL,
    domain TEXT NOT NULL, -- The recipient's.
    language TEXT NOT NULL,
    protocol BIGINT NOT NULL,
    created BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    is_guarded BIGINT NOT NULL, -- 1 if it needs a second factor, a confirmation, or a key that the gateway lacks.
    stage TEXT NOT NULL, -- `ReceivedStage::name`.
    decided BIGINT,
    kept_until BIGINT NOT NULL, -- The end of the domain's own retention period; 0 if it has none.
    archived BIGINT NOT NULL, -- 1 once the recipient no longer keeps the content.
    feed_number BIGINT NOT NULL -- 0 from each change until a program polls: see event_feed.rs.
);
CREATE INDEX received_by_domain_feed ON received_mails (domain, feed_number, created);
CREATE INDEX received_by_recipient_feed ON received_mails (lower(recipient), feed_number);
CREATE INDEX received_by_domain ON received_mails (domain, created, exchange);
CREATE INDEX received_by_expiry ON received_mails (expires);
CREATE INDEX received_with_content ON received_mails (expires) WHERE archived = 0;

-- A mail of which nothing may be deleted until the provider lifts the hold.
CREATE TABLE holds (
    exchange TEXT PRIMARY KEY,
    placed BIGINT NOT NULL
);
