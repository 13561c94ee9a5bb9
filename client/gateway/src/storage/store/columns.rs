//! The columns that are read from each table. PostgreSQL refuses a prepared `SELECT *` once a migration has added a
//! column, so only commands that read older schemas use it (`tests::schema`).

#[rustfmt::skip]
macro_rules! columns {
    (api_calls) => { "event, webhook, created, due, tries" };
    (api_keys) => { "id, owner, purpose, name, created, used" };
    (api_requests) => { "request, created, lease, answer" };
    (api_webhooks) => { "id, url, events, secret, created, failing, failure, disabled, old_secret, old_secret_until" };
    (confirmations) => { "nro_digest, link_digest, ends, request, confirmation" };
    (customers) => { "address, identity, created, renewed, ends" };
    (deliveries) => {
        "link, exchange, cluster, sender, recipient, language, protocol, created, expires, identity, verdict, token"
    };
    (journal) => { "id, happened, login, machine, command, options, target, related" };
    (mails) => {
        "mails.id, fingerprint, mails.sender, recipient, plain_subject, encrypted_subject, message_id, language, \
         cluster, exchange, protocol, mails.created, expires, stage, decided, bounce, posted, archived, options, \
         opening_days, undecidable, link_disabled, \
         (SELECT COUNT(*) FROM closed_accounts WHERE closed_domain = mails.domain AND closed >= mails.created) \
         AS closings"
    };
    (one_time_codes) => { "code, made, counted_from, sent, wrong, closed_until, return_id, bounced" };
    (portal_drafts) => { "id, address, changed, lease, sent, fields, progress" };
    (portal_sessions) => { "address, account, provider_session, created, ends, content" };
    (received_mails) => {
        "exchange, cluster, sender, recipient, language, protocol, created, expires, is_guarded, stage, decided, \
         feed_number, (SELECT verdict FROM deliveries WHERE deliveries.exchange = received_mails.exchange \
         AND token IS NOT NULL) AS pickup_verdict"
    };
    (retention) => { "setting, in_force, lowered_to, lowered_from" };
    (return_paths) => { "mail, purpose, envelope_id, offered" };
    (timeline) => { "step, happened, detail" };
}

/// A `SELECT` of these columns, which continues with `$rest`.
macro_rules! select {
    ($table:tt, $rest:literal) => {
        concat!("SELECT ", columns!($table), " FROM ", stringify!($table), " ", $rest)
    };
}

/// For `format!`.
pub(super) const MAIL_COLUMNS: &str = columns!(mails);
