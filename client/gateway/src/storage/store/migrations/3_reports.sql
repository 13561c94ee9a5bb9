CREATE TABLE reports (
    mail TEXT NOT NULL,
    id TEXT NOT NULL,
    kind TEXT NOT NULL,
    content {bytes} NOT NULL,
    original {bytes},
    PRIMARY KEY (mail, id)
);
ALTER TABLE pickup_codes ADD COLUMN return_id TEXT NOT NULL DEFAULT '';
ALTER TABLE pickup_codes ADD COLUMN bounced BIGINT NOT NULL DEFAULT 0;
CREATE INDEX pickup_codes_by_return_id ON pickup_codes (return_id);
