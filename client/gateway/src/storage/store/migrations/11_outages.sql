-- The days for which a mail's opening was promised at submission; NULL for as long as the mail's content. Earlier
-- versions recorded neither their promise nor whether the sender has a copy, so all of their openings stay.
ALTER TABLE mails ADD COLUMN opening_days BIGINT;
ALTER TABLE mails ADD COLUMN opening_unmailed BIGINT NOT NULL DEFAULT 0;
UPDATE mails SET opening_expires = 0 WHERE opening_expires = 1 AND archived = 0;

CREATE INDEX mails_by_creation ON mails (created) WHERE archived = 0;
CREATE INDEX mails_by_decision ON mails (decided) WHERE decided IS NOT NULL;

-- What a cluster needs to answer about a mail whose file is lost.
CREATE TABLE sealed_headers (
    exchange TEXT PRIMARY KEY,
    header {bytes} NOT NULL
);

-- Since when a service has not been seen working. The cluster is empty if all mails depend on it.
CREATE TABLE heartbeats (
    cluster TEXT NOT NULL,
    reason TEXT NOT NULL,
    began BIGINT NOT NULL,
    PRIMARY KEY (cluster, reason)
);

CREATE TABLE outages (
    cluster TEXT NOT NULL,
    reason TEXT NOT NULL,
    began BIGINT NOT NULL,
    ended BIGINT NOT NULL,
    recorded BIGINT NOT NULL,
    PRIMARY KEY (ended, began, cluster, reason)
);

-- The name of the file that marks this database's file store. At most one row.
CREATE TABLE file_store (
    id BIGINT PRIMARY KEY,
    marker TEXT NOT NULL,
    probed BIGINT NOT NULL
);

ALTER TABLE tasks ADD COLUMN failing_since BIGINT;
CREATE INDEX tasks_failing ON tasks (failing_since) WHERE failing_since IS NOT NULL;

-- When the accepted mail was first shown.
ALTER TABLE deliveries ADD COLUMN shown BIGINT;
