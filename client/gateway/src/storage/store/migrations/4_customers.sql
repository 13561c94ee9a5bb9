CREATE TABLE retired_identities (
    hash TEXT NOT NULL,
    retired BIGINT NOT NULL,
    identity {bytes} NOT NULL
);
CREATE INDEX retired_identities_by_hash ON retired_identities (hash);

-- Addresses that differ in letter case only are one customer.
DROP INDEX mails_by_sender;
CREATE INDEX mails_by_sender ON mails (lower(sender), created, id);
CREATE INDEX deliveries_by_recipient ON deliveries (lower(recipient));
CREATE INDEX api_webhooks_by_lower_owner ON api_webhooks (lower(owner));
