-- 0 until a program polls: see event_feed.rs.
ALTER TABLE api_events ADD COLUMN feed_number BIGINT NOT NULL DEFAULT 0;
CREATE INDEX api_events_by_sender_feed ON api_events (sender, feed_number) WHERE feed_number > 0;
CREATE INDEX api_events_by_domain_feed ON api_events (domain, feed_number, created);

CREATE TABLE event_feed (
    id BIGINT PRIMARY KEY,
    last_number BIGINT NOT NULL
);
