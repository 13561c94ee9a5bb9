-- The gateway's current tables, for reading. Databases are made by `migrations`, and `tests::schema` checks that the
-- result is this, so add a migration's columns here in the same order.
--
-- PostgreSQL has BYTEA for BLOB. A time is in milliseconds since 1970, and a flag is 0 or 1. `mail` refers to mails.id,
-- `exchange` to the cluster's id for a mail, and `link` to deliveries.link. There are no foreign keys.

-- MAILS

-- A certified mail as its sender sees it: one recipient, one exchange, one stage.
CREATE TABLE mails (
    id TEXT PRIMARY KEY,
    fingerprint TEXT NOT NULL UNIQUE, -- A hash of sender, recipient, Message-ID and content, which detects duplicates.
    sender TEXT NOT NULL,
    domain TEXT NOT NULL, -- The sender's.
    recipient TEXT NOT NULL,
    plain_subject TEXT NOT NULL, -- Empty, except in rows of 0.1.0-2 that are not encrypted yet.
    message_id TEXT NOT NULL,
    language TEXT NOT NULL, -- Of the invitation and the certificates.
    cluster TEXT NOT NULL, -- Its name in the configuration.
    exchange TEXT NOT NULL,
    protocol BIGINT NOT NULL, -- `Protocol::code`.
    created BIGINT NOT NULL, -- When it was sealed.
    expires BIGINT NOT NULL, -- The deadline for accepting it.
    stage TEXT NOT NULL, -- `Stage::name`.
    decided BIGINT, -- When its final stage was recorded.
    encrypted_subject BLOB,
    posted BIGINT, -- The time by which it was posted, once the cluster has confirmed that.
    archived BIGINT NOT NULL DEFAULT 0, -- 1 once the content is deleted, and only the evidence is kept.
    options BLOB, -- `MailOptions`, encrypted; NULL for the defaults.
    reference_hash TEXT, -- Of the sender's own reference: see references.rs.
    attention BIGINT NOT NULL DEFAULT 0, -- 1 from a failure or a report until a user dismisses it.
    opening_expires BIGINT NOT NULL DEFAULT 1, -- 1 while the cleanup has yet to decide whether to delete the opening.
    opening_days BIGINT, -- How long the opening is kept; NULL for as long as the content.
    opening_unmailed BIGINT NOT NULL DEFAULT 0, -- 0 if a gateway before 0.9.0 has mailed the opening.
    kept_until BIGINT NOT NULL DEFAULT 0, -- The end of the domain's own retention period; 0 if none is running.
    has_terms BIGINT NOT NULL DEFAULT 0, -- 1 once it has its rows in reference_terms.
    undecidable BIGINT, -- When the cluster said that it can no longer decide the mail.
    restored BIGINT NOT NULL DEFAULT 0, -- 1 if a restore leaves it unknown whether the invitation was sent.
    link_disabled BIGINT NOT NULL DEFAULT 0, -- 1 once the provider has disabled the link of the open mail.
    delay BIGINT NOT NULL DEFAULT 0, -- `Delay` in delays.rs: whether the sender knows that the invitation is late.
    bounce TEXT -- The mail server's reason, if the invitation has failed permanently.
);
CREATE INDEX mails_by_exchange ON mails (exchange);
CREATE INDEX mails_by_domain ON mails (domain, created, id);
CREATE INDEX mails_by_expiry ON mails (expires);
CREATE INDEX mails_unencrypted ON mails (id) WHERE encrypted_subject IS NULL;
CREATE INDEX mails_by_sender ON mails (lower(sender), created, id);
CREATE INDEX mails_by_reference ON mails (reference_hash, created, id) WHERE reference_hash IS NOT NULL;
CREATE INDEX mails_by_recipient ON mails (lower(recipient), created, id);
CREATE INDEX mails_needing_attention ON mails (lower(sender), attention, created, id) WHERE attention = 1;
CREATE INDEX mails_by_sender_stage ON mails (lower(sender), stage, created, id);
CREATE INDEX mails_by_sender_recipient ON mails (lower(sender), lower(recipient), created, id);
CREATE INDEX mails_by_sender_reference ON mails (lower(sender), reference_hash, created, id)
    WHERE reference_hash IS NOT NULL;
CREATE INDEX mails_by_creation ON mails (created) WHERE archived = 0;
CREATE INDEX mails_by_decision ON mails (decided) WHERE decided IS NOT NULL;
CREATE INDEX mails_by_kept_until ON mails (kept_until) WHERE kept_until > 0;
CREATE INDEX mails_with_content ON mails (expires) WHERE archived = 0 AND kept_until = 0;
CREATE INDEX mails_by_domain_stage ON mails (domain, stage, created, id);
CREATE INDEX mails_by_domain_attention ON mails (domain, attention, created, id) WHERE attention = 1;
CREATE INDEX mails_without_terms ON mails (has_terms, domain, id) WHERE has_terms = 0 AND reference_hash IS NOT NULL;
CREATE INDEX mails_undecidable ON mails (id) WHERE undecidable IS NOT NULL AND decided IS NULL;
CREATE INDEX mails_awaited ON mails (cluster, created) WHERE undecidable IS NULL AND stage = 'sent';
CREATE INDEX mails_unsent ON mails (stage) WHERE stage = 'sealed';
CREATE INDEX mails_by_opening_days ON mails (opening_days, domain) WHERE opening_expires = 1 AND archived = 0;
CREATE INDEX mails_with_opening ON mails ((COALESCE(decided, created))) WHERE opening_expires = 1 AND archived = 0;

-- A sealed mail as its recipient sees it: a link, and what is needed to open it. A mail from another provider to a
-- customer has no row in `mails`, and a CMP2 mail to somebody who is no customer has none here.
CREATE TABLE deliveries (
    link TEXT PRIMARY KEY, -- The secret part of the pickup page's URL.
    exchange TEXT NOT NULL UNIQUE,
    cluster TEXT NOT NULL,
    sender TEXT NOT NULL,
    recipient TEXT NOT NULL,
    language TEXT NOT NULL,
    protocol BIGINT NOT NULL,
    created BIGINT NOT NULL,
    expires BIGINT NOT NULL,
    identity BLOB, -- The identity that was made for this recipient and this mail, encrypted.
    verdict BIGINT, -- `Verdict::code`.
    token BLOB, -- The cluster's signature on the verdict, encrypted.
    encrypted BIGINT NOT NULL DEFAULT 0, -- 0 in rows of 0.1.0-2 that are not encrypted yet.
    shown BIGINT, -- When the accepted mail was first shown.
    has_mail BIGINT NOT NULL DEFAULT 0, -- 1 once it needs no new entry in `received_mails`.
    -- These two are set for an accepted letter whose sender has been removed.
    kept_until BIGINT, -- The end of the period of the sender's domain; 0 if it had none.
    options BLOB -- The second factor and the confirmer, as `MailOptions`, encrypted; NULL if there were none.
);
CREATE INDEX deliveries_by_expiry ON deliveries (expires);
CREATE INDEX deliveries_unencrypted ON deliveries (link) WHERE encrypted = 0;
CREATE INDEX deliveries_by_recipient ON deliveries (lower(recipient));
CREATE INDEX deliveries_by_sender ON deliveries (lower(sender));
CREATE INDEX deliveries_unchecked ON deliveries (expires) WHERE has_mail = 0;
CREATE INDEX deliveries_without_sender ON deliveries (expires) WHERE kept_until IS NOT NULL;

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
    feed_number BIGINT NOT NULL, -- 0 from each change until a program polls: see event_feed.rs.
    hashes BLOB -- `LetterHashes`, encrypted. They are stored before an accepted letter is deleted.
);
CREATE INDEX received_by_domain_feed ON received_mails (domain, feed_number, created);
CREATE INDEX received_by_recipient_feed ON received_mails (lower(recipient), feed_number);
CREATE INDEX received_by_domain ON received_mails (domain, created, exchange);
CREATE INDEX received_by_sender ON received_mails (lower(sender));
CREATE INDEX received_by_expiry ON received_mails (expires);
CREATE INDEX received_with_content ON received_mails (expires) WHERE archived = 0;

-- A mail of which nothing may be deleted until the provider lifts the hold.
CREATE TABLE holds (
    exchange TEXT PRIMARY KEY,
    placed BIGINT NOT NULL
);

-- A mail whose content the provider has erased. It is not stored again if a copy arrives.
CREATE TABLE erasures (
    exchange TEXT PRIMARY KEY,
    erased BIGINT NOT NULL
);

-- A mail's proof of posting, encrypted.
CREATE TABLE postings (
    exchange TEXT PRIMARY KEY,
    proof BLOB NOT NULL
);

-- An encrypted copy of a sealed mail's header, with which the cluster can be asked about a mail whose file is lost.
CREATE TABLE sealed_headers (
    exchange TEXT PRIMARY KEY,
    header BLOB NOT NULL
);

-- Something that happened to a mail. The steps `staff_*` record a user's action: see staff_actions.rs.
CREATE TABLE timeline (
    exchange TEXT NOT NULL,
    step TEXT NOT NULL,
    happened BIGINT NOT NULL,
    detail TEXT NOT NULL,
    PRIMARY KEY (exchange, step, happened)
);
CREATE INDEX timeline_by_staff ON timeline (detail) WHERE substr(step, 1, 6) = 'staff_';

-- News about a mail for its sender, such as a delay.
CREATE TABLE reports (
    mail TEXT NOT NULL,
    id TEXT NOT NULL, -- The same for duplicates.
    kind TEXT NOT NULL,
    content BLOB NOT NULL, -- `DeliveryReport`, encrypted.
    original BLOB, -- The message that carried the report, if the sender is to get it.
    happened BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (mail, id)
);

-- A message that the gateway has sent about a mail, and whose bounces it follows.
CREATE TABLE return_paths (
    id TEXT PRIMARY KEY,
    mail TEXT NOT NULL,
    purpose TEXT NOT NULL, -- `Purpose::name`, such as an invitation or a reminder.
    envelope_id TEXT NOT NULL, -- The secret ENVID (RFC 3461).
    offered BIGINT -- When a first invitation was offered to the relay, unless the relay is known not to have taken it.
);
CREATE INDEX return_paths_by_mail ON return_paths (mail);

-- The size of a large mail, for its domain's quota. The row is written before the files.
CREATE TABLE mail_sizes (
    exchange TEXT PRIMARY KEY,
    domain TEXT NOT NULL,
    bytes BIGINT NOT NULL,
    created BIGINT NOT NULL,
    has_mail BIGINT NOT NULL DEFAULT 0 -- 1 once the cleanup has found its row in `mails`.
);
CREATE INDEX mail_sizes_by_domain ON mail_sizes (domain, bytes);
CREATE INDEX mail_sizes_unchecked ON mail_sizes (created) WHERE has_mail = 0;

-- A keyed hash by which a search finds a mail's encrypted reference or recipient's name.
CREATE TABLE reference_terms (
    mail TEXT NOT NULL,
    term TEXT NOT NULL,
    submitted BIGINT NOT NULL,
    PRIMARY KEY (mail, term)
);
CREATE INDEX reference_terms_by_term ON reference_terms (term, submitted, mail);

-- The key of those hashes, encrypted, under the name 'references'.
CREATE TABLE secrets (
    name TEXT PRIMARY KEY,
    secret BLOB NOT NULL
);

-- At most one row: the mails after this id still lack the terms that 0.5.0 has added.
CREATE TABLE reindexing (
    last_mail TEXT PRIMARY KEY
);

-- The queue. A task stays until it is done.
CREATE TABLE tasks (
    name TEXT PRIMARY KEY, -- `Task::name`: its kind and arguments.
    due BIGINT NOT NULL, -- While a gateway runs the task, the end of its lease.
    tries BIGINT NOT NULL,
    failing_since BIGINT,
    awaited BIGINT NOT NULL DEFAULT 0, -- 1 if a person waits for it.
    -- These three are set while the task is due and waits for a worker: see task_order.rs.
    class BIGINT,
    lane TEXT,
    turn BIGINT
);
CREATE INDEX tasks_failing ON tasks (failing_since) WHERE failing_since IS NOT NULL;
CREATE INDEX tasks_by_time ON tasks (due) WHERE class IS NULL;
CREATE INDEX tasks_by_turn ON tasks (class, turn) WHERE class IS NOT NULL;
CREATE INDEX tasks_by_lane ON tasks (lane, turn) WHERE lane IS NOT NULL;

-- PICKUP PAGES

-- A one-time code, and the counts that limit sending and guessing.
CREATE TABLE one_time_codes (
    purpose TEXT PRIMARY KEY, -- What the code opens: a link, its second factor, or the portal for a user.
    code BLOB NOT NULL, -- Encrypted; empty if there is none.
    made BIGINT NOT NULL, -- When the code was created.
    counted_from BIGINT NOT NULL, -- The start of the window for `sent`.
    sent BIGINT NOT NULL, -- How many codes were sent in that window.
    wrong BIGINT NOT NULL, -- Failed attempts since the last right code or lockout.
    closed_until BIGINT NOT NULL, -- The end of the lockout.
    return_id TEXT NOT NULL DEFAULT '', -- The id in the return path of the code's mail.
    bounced BIGINT NOT NULL DEFAULT 0 -- 1 if that mail has bounced.
);
CREATE INDEX one_time_codes_by_return_id ON one_time_codes (return_id);

-- A browser that may read a mail.
CREATE TABLE pickup_sessions (
    cookie TEXT PRIMARY KEY, -- The cookie's digest.
    link TEXT NOT NULL,
    ends BIGINT NOT NULL
);
CREATE INDEX pickup_sessions_by_end ON pickup_sessions (ends);

-- An OpenID Connect login that is in progress or finished.
CREATE TABLE pickup_logins (
    digest TEXT PRIMARY KEY, -- Of a secret that the browser holds.
    link TEXT NOT NULL,
    ends BIGINT NOT NULL,
    content BLOB NOT NULL -- Encrypted.
);
CREATE INDEX pickup_logins_by_link ON pickup_logins (link, ends);

-- Another provider's request to confirm a recipient's answer.
CREATE TABLE confirmations (
    nro_digest TEXT PRIMARY KEY,
    link_digest TEXT NOT NULL UNIQUE,
    ends BIGINT NOT NULL, -- The mail's deadline.
    request BLOB NOT NULL, -- The link's secret and the NRO, encrypted.
    confirmation BLOB -- Signed once the recipient has answered.
);
CREATE INDEX confirmations_by_end ON confirmations (ends);

-- CUSTOMERS

-- A customer's identity.
CREATE TABLE customers (
    address TEXT PRIMARY KEY,
    hash TEXT NOT NULL, -- SHA-256 of the address in lower case.
    identity BLOB NOT NULL, -- Encrypted.
    created BIGINT NOT NULL,
    renewed BIGINT NOT NULL, -- When its certificate was last issued.
    ends BIGINT NOT NULL -- When that certificate expires.
);
CREATE INDEX customers_by_hash ON customers (hash);

-- A customer's former identity.
CREATE TABLE retired_identities (
    hash TEXT NOT NULL, -- As in `customers`.
    retired BIGINT NOT NULL,
    identity BLOB NOT NULL,
    domain TEXT NOT NULL DEFAULT '' -- Set when the account is closed.
);
CREATE INDEX retired_identities_by_hash ON retired_identities (hash);

-- What a domain had until this time belongs to a former owner.
CREATE TABLE closed_accounts (
    closed_domain TEXT NOT NULL,
    closed BIGINT NOT NULL,
    PRIMARY KEY (closed_domain, closed)
);

-- Whether a gateway had a domain among its customers when it last recorded them: see gateway_domains.rs.
CREATE TABLE gateway_domains (
    gateway TEXT NOT NULL, -- Its machine and configuration file; empty for an administrator's command.
    domain TEXT NOT NULL,
    is_served BIGINT NOT NULL,
    recorded BIGINT NOT NULL,
    PRIMARY KEY (gateway, domain)
);

-- Counts for billing. A sender has several rows a month, so that concurrent submissions don't wait for one row lock.
CREATE TABLE usage_counts (
    domain TEXT NOT NULL,
    month TEXT NOT NULL,
    sender TEXT NOT NULL,
    account_closed BIGINT NOT NULL DEFAULT 0, -- When the account was closed; 0 for the domain's current owner.
    shard BIGINT NOT NULL,
    mails BIGINT NOT NULL,
    sms BIGINT NOT NULL,
    PRIMARY KEY (domain, month, sender, account_closed, shard)
);

-- The submissions of a domain that has a daily limit.
CREATE TABLE daily_counts (
    domain TEXT NOT NULL,
    day BIGINT NOT NULL, -- Days since 1970, in UTC.
    mails BIGINT NOT NULL,
    sms_mails BIGINT NOT NULL,
    PRIMARY KEY (day, domain)
);

-- When another provider's card directory last answered. A domain gets its row with its first valid card.
CREATE TABLE directories (
    domain TEXT PRIMARY KEY,
    answered BIGINT NOT NULL
);

-- HTTP API

CREATE TABLE api_keys (
    id TEXT PRIMARY KEY,
    hash TEXT NOT NULL UNIQUE, -- Of its secret.
    owner TEXT NOT NULL, -- An address or a domain.
    name TEXT NOT NULL,
    created BIGINT NOT NULL,
    used BIGINT NOT NULL, -- When it was last used; 0 for never.
    purpose TEXT NOT NULL DEFAULT 'send' -- `KeyPurpose::name`.
);
CREATE INDEX api_keys_by_owner ON api_keys (owner);

-- A request that came with an Idempotency-Key.
CREATE TABLE api_requests (
    name TEXT PRIMARY KEY, -- Derived from that key.
    request TEXT NOT NULL, -- The request's digest.
    created BIGINT NOT NULL,
    lease BIGINT NOT NULL, -- When the lease of the gateway that processes it expires.
    answer BLOB -- The response, encrypted.
);
CREATE INDEX api_requests_by_time ON api_requests (created);

-- That a mail has reached a stage, or has got a report.
CREATE TABLE api_events (
    mail TEXT NOT NULL,
    stage TEXT NOT NULL,
    sender TEXT NOT NULL, -- In lower case.
    domain TEXT NOT NULL,
    created BIGINT NOT NULL,
    feed_number BIGINT NOT NULL DEFAULT 0, -- 0 until a program polls: see event_feed.rs.
    PRIMARY KEY (mail, stage)
);
CREATE INDEX api_events_by_sender ON api_events (sender, created);
CREATE INDEX api_events_by_domain ON api_events (domain, created);
CREATE INDEX api_events_by_sender_feed ON api_events (sender, feed_number) WHERE feed_number > 0;
CREATE INDEX api_events_by_domain_feed ON api_events (domain, feed_number, created);

-- At most one row: the highest `feed_number`.
CREATE TABLE event_feed (
    id BIGINT PRIMARY KEY,
    last_number BIGINT NOT NULL
);

-- A customer's webhook endpoint.
CREATE TABLE api_webhooks (
    id TEXT PRIMARY KEY,
    owner TEXT NOT NULL, -- An address or a domain.
    url TEXT NOT NULL,
    events TEXT NOT NULL, -- The types that it subscribes to, separated by spaces; empty for all.
    secret BLOB NOT NULL, -- Encrypted.
    created BIGINT NOT NULL,
    failing BIGINT NOT NULL, -- Since when every call has failed, or 0.
    failure TEXT NOT NULL, -- Why the last call failed.
    disabled BIGINT NOT NULL, -- When it was disabled, or 0.
    old_secret BLOB, -- After a rotation, events are signed with this too until `old_secret_until`.
    old_secret_until BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX api_webhooks_by_owner ON api_webhooks (owner);
CREATE INDEX api_webhooks_by_lower_owner ON api_webhooks (lower(owner));

-- The delivery of one event to one endpoint.
CREATE TABLE api_calls (
    event TEXT NOT NULL,
    webhook TEXT NOT NULL,
    created BIGINT NOT NULL,
    due BIGINT NOT NULL, -- The next attempt; the largest BIGINT if there will be none.
    tries BIGINT NOT NULL,
    PRIMARY KEY (event, webhook)
);
CREATE INDEX api_calls_by_webhook ON api_calls (webhook, due);

-- PORTAL

-- The OpenID account that an address belongs to.
CREATE TABLE portal_accounts (
    account TEXT PRIMARY KEY, -- The digest of the issuer and the subject.
    address TEXT NOT NULL, -- In lower case.
    issuer TEXT NOT NULL,
    UNIQUE (address, issuer)
);

-- A code with which a user signs in.
CREATE TABLE portal_codes (
    digest TEXT PRIMARY KEY, -- Of the code, the address and the browser.
    address_hash TEXT NOT NULL, -- As in `customers`.
    ends BIGINT NOT NULL,
    session_secret BLOB NOT NULL, -- Of the session that the code starts, encrypted.
    is_redeemed BIGINT NOT NULL -- 1 once it has started that session.
);
CREATE INDEX portal_codes_by_address ON portal_codes (address_hash, ends);

-- A sender's browser.
CREATE TABLE portal_sessions (
    digest TEXT PRIMARY KEY, -- Of the session's secret.
    address TEXT NOT NULL,
    domain TEXT NOT NULL,
    account TEXT NOT NULL, -- As in `portal_accounts`; empty after a sign-in by mailed code.
    provider_session TEXT NOT NULL, -- The digest of the issuer and its `sid`; empty if there is none.
    created BIGINT NOT NULL,
    ends BIGINT NOT NULL,
    content BLOB NOT NULL -- The user's name and the issuer, encrypted.
);

CREATE TABLE portal_drafts (
    id TEXT PRIMARY KEY,
    address TEXT NOT NULL, -- The author's.
    changed BIGINT NOT NULL, -- The time of the last edit, which is also the revision.
    lease BIGINT NOT NULL, -- Until when a gateway is known to be sending it.
    sent BIGINT NOT NULL, -- 1 once it is sent.
    fields BLOB NOT NULL, -- The form's values, encrypted.
    progress BLOB -- `Progress`, encrypted: what a retry of sending needs.
);
CREATE INDEX portal_drafts_by_address ON portal_drafts (address, sent, changed);

-- A file of a draft or a mailing.
CREATE TABLE portal_files (
    id TEXT PRIMARY KEY,
    draft TEXT NOT NULL, -- Empty while the file is being written or removed.
    address TEXT NOT NULL,
    domain TEXT NOT NULL,
    created BIGINT NOT NULL,
    size BIGINT NOT NULL,
    name BLOB NOT NULL, -- Encrypted.
    personal TEXT -- For a file that only one row of a mailing gets: a digest, which detects a repeated upload.
);
CREATE INDEX portal_files_by_draft ON portal_files (draft);

-- One letter to the rows of a table.
CREATE TABLE mailings (
    id TEXT PRIMARY KEY,
    sender TEXT NOT NULL,
    domain TEXT NOT NULL,
    author TEXT NOT NULL, -- Empty once this user has been erased.
    created BIGINT NOT NULL,
    about BLOB NOT NULL, -- `About`, encrypted.
    letter BLOB, -- `CommonLetter`, encrypted; NULL once no row can be sent any more.
    started BIGINT NOT NULL, -- When sending was last started.
    revision BIGINT NOT NULL, -- Incremented by each change that a summary may have to report.
    watcher BIGINT NOT NULL, -- The id of the task that sends the summaries, or 0.
    told BIGINT NOT NULL, -- The `Phase` that the last summary has reported.
    told_at BIGINT NOT NULL, -- The time of that summary.
    cleanup_due BIGINT NOT NULL,
    stopped_by TEXT, -- The user who has stopped or withdrawn it since `started`; empty once she has been erased.
    stopped BIGINT, -- When she did.
    checked BIGINT NOT NULL DEFAULT 0 -- The last `started` after which a delay was reported, or there was none.
);
CREATE INDEX mailings_by_sender ON mailings (lower(sender), created);
CREATE INDEX mailings_by_domain ON mailings (domain, created);
CREATE INDEX mailings_by_author ON mailings (lower(author));
CREATE INDEX mailings_by_cleanup ON mailings (cleanup_due);
CREATE INDEX mailings_unchecked ON mailings (started) WHERE checked < started;

-- One recipient of a mailing.
CREATE TABLE mailing_rows (
    mailing TEXT NOT NULL,
    number BIGINT NOT NULL,
    recipient TEXT NOT NULL,
    content BLOB NOT NULL, -- The row's values, encrypted.
    state TEXT NOT NULL, -- 'waiting', 'sent', or why it was not sent.
    detail BLOB, -- More on that reason, encrypted.
    failing_since BIGINT,
    mail TEXT,
    reports BIGINT NOT NULL DEFAULT 0, -- How many reports its mail has had.
    told BIGINT NOT NULL DEFAULT 0, -- How many of its obstacles the summaries have reported.
    brake BIGINT NOT NULL DEFAULT 0, -- `Brake`: whether a stop or a withdrawal keeps its invitation back.
    offered BIGINT, -- Set while its invitation is being offered to the relay.
    downloaded BIGINT NOT NULL DEFAULT 0, -- 1 once it was in a download of the letters for the post.
    handled BIGINT NOT NULL DEFAULT 0, -- 1 once a user has marked its failure as handled.
    PRIMARY KEY (mailing, number)
);
CREATE INDEX mailing_rows_by_mail ON mailing_rows (mail);
CREATE INDEX mailing_rows_offered ON mailing_rows (mailing) WHERE offered IS NOT NULL;

-- OPERATION

-- Since when a service has not been seen working: see heartbeats.rs.
CREATE TABLE heartbeats (
    cluster TEXT NOT NULL, -- Empty if all mails depend on the service.
    reason TEXT NOT NULL,
    began BIGINT NOT NULL,
    PRIMARY KEY (cluster, reason)
);

-- An outage that has ended.
CREATE TABLE outages (
    cluster TEXT NOT NULL,
    reason TEXT NOT NULL,
    began BIGINT NOT NULL,
    ended BIGINT NOT NULL,
    recorded BIGINT NOT NULL, -- When the row was written.
    is_gap BIGINT NOT NULL DEFAULT 0, -- 1 for a period whose records a restore has lost.
    corrected BIGINT, -- When the provider has corrected the record.
    correction TEXT NOT NULL DEFAULT '', -- Why.
    PRIMARY KEY (ended, began, cluster, reason)
);

-- Something that an administrator or the support desk has done.
CREATE TABLE journal (
    id TEXT PRIMARY KEY,
    happened BIGINT NOT NULL,
    login TEXT NOT NULL, -- The user.
    machine TEXT NOT NULL,
    command TEXT NOT NULL,
    options TEXT NOT NULL,
    target TEXT NOT NULL, -- An address, a domain, an id or a directory; empty if the command concerns everybody.
    related TEXT NOT NULL, -- A JSON list of what else the entry is found by.
    logged BIGINT NOT NULL -- 1 once a log has the entry.
);
CREATE INDEX journal_by_time ON journal (happened);
CREATE INDEX journal_unlogged ON journal (happened) WHERE logged = 0;

-- An act that this database has, such as an erasure. A restore repeats those that have only a file: see records/.
CREATE TABLE acts (
    name TEXT PRIMARY KEY, -- Its time, and a random id.
    pending TEXT -- The `Act` as JSON, until its file is written.
);
CREATE INDEX acts_pending ON acts (name) WHERE pending IS NOT NULL;

-- A retention setting's value in force, and a scheduled reduction.
CREATE TABLE retention (
    setting TEXT PRIMARY KEY,
    in_force BIGINT NOT NULL, -- 4294967295 stands for an unknown period.
    lowered_to BIGINT,
    lowered_from BIGINT -- When `lowered_to` takes effect.
);

-- How often something was attempted in a period that all gateways share.
CREATE TABLE rate_limits (
    name TEXT PRIMARY KEY,
    attempts BIGINT NOT NULL,
    ends BIGINT NOT NULL
);

-- At most one row: a counter that shows whether the database has gone back in time. See generation.rs.
CREATE TABLE generation (
    id BIGINT PRIMARY KEY,
    number BIGINT NOT NULL
);

-- At most one row: when a cleanup last completed, or else when the first one began.
CREATE TABLE cleanups (
    id BIGINT PRIMARY KEY,
    completed BIGINT NOT NULL
);

-- At most one row, by which a gateway recognizes this database's file store: see probe.rs.
CREATE TABLE file_store (
    id BIGINT PRIMARY KEY,
    marker TEXT NOT NULL, -- The name of a file in that store.
    probed BIGINT NOT NULL -- The time of the last probe.
);

-- An applied migration, and the version of the program that ran it.
CREATE TABLE schema_versions (
    version BIGINT PRIMARY KEY,
    program TEXT NOT NULL
);

-- A program may use schema `version` if its own is at least `oldest`.
CREATE TABLE schema_compatibility (
    version BIGINT PRIMARY KEY,
    oldest BIGINT NOT NULL
);
