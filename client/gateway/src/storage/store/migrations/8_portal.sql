-- 1 from a failure or a report until the sender dismisses it.
ALTER TABLE mails ADD COLUMN attention BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mails_needing_attention ON mails (lower(sender), attention, created, id) WHERE attention = 1;
CREATE INDEX mails_by_sender_stage ON mails (lower(sender), stage, created, id);
CREATE INDEX mails_by_sender_recipient ON mails (lower(sender), lower(recipient), created, id);
CREATE INDEX mails_by_sender_reference ON mails (lower(sender), reference_hash, created, id)
    WHERE reference_hash IS NOT NULL;

-- An account is the digest of an OpenID issuer and subject. Addresses are in lower case.
CREATE TABLE portal_accounts (
    account TEXT PRIMARY KEY,
    address TEXT NOT NULL,
    issuer TEXT NOT NULL,
    UNIQUE (address, issuer)
);

CREATE TABLE portal_sessions (
    digest TEXT PRIMARY KEY,
    address TEXT NOT NULL,
    domain TEXT NOT NULL,
    account TEXT NOT NULL,
    provider_session TEXT NOT NULL,
    created BIGINT NOT NULL,
    ends BIGINT NOT NULL,
    content {bytes} NOT NULL
);

CREATE TABLE portal_drafts (
    id TEXT PRIMARY KEY,
    address TEXT NOT NULL,
    changed BIGINT NOT NULL,
    lease BIGINT NOT NULL,
    sent BIGINT NOT NULL,
    fields {bytes} NOT NULL,
    progress {bytes}
);
CREATE INDEX portal_drafts_by_address ON portal_drafts (address, sent, changed);

-- The draft is empty while the file is being written or removed.
CREATE TABLE portal_files (
    id TEXT PRIMARY KEY,
    draft TEXT NOT NULL,
    address TEXT NOT NULL,
    domain TEXT NOT NULL,
    created BIGINT NOT NULL,
    size BIGINT NOT NULL,
    name {bytes} NOT NULL
);
CREATE INDEX portal_files_by_draft ON portal_files (draft);
