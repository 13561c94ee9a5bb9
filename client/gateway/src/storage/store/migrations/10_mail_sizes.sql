CREATE TABLE mail_sizes (
    exchange TEXT PRIMARY KEY,
    domain TEXT NOT NULL,
    bytes BIGINT NOT NULL,
    created BIGINT NOT NULL
);
CREATE INDEX mail_sizes_by_domain ON mail_sizes (domain, bytes);
