CREATE TABLE confirmations (
    nro_digest TEXT PRIMARY KEY,
    link_digest TEXT NOT NULL UNIQUE,
    ends BIGINT NOT NULL,
    request {bytes} NOT NULL,
    confirmation {bytes}
);
CREATE INDEX confirmations_by_end ON confirmations (ends);
