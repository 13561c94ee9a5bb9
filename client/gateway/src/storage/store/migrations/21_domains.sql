-- Whether a gateway had a domain among its customers when it last recorded them.
CREATE TABLE gateway_domains (
    gateway TEXT NOT NULL,
    domain TEXT NOT NULL,
    is_served BIGINT NOT NULL,
    recorded BIGINT NOT NULL,
    PRIMARY KEY (gateway, domain)
);
