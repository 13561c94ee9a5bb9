//! Finds mails by their encrypted references and recipients' names, also after they were archived.
//!
//! # Guarantees
//!
//! - The terms, and the hash of an archived mail's reference, are keyed, so the database alone confirms no guess.
//! - A search first indexes what the hourly cleanup has not, so it misses no mail, and a submission costs nothing more.
//! - The references that 0.4.0 has indexed get today's terms in the background, and keep their old ones meanwhile.
//! - All of it can be made again from the references, which happens if no key decrypts its secret.
//! - A reference that is erased leaves no term (`portal::tests::filing`).

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::BATCH_SIZE;
use super::columns::MAIL_COLUMNS;
use super::database::Query;
use super::{Result, Store, decode_error, millis};
use crate::model::{Mail, MailId, MailOptions, domain, random_id, reference};

pub(super) const DELETE_TERMS_SQL: &str = "DELETE FROM reference_terms WHERE mail = $1";
/// Bounds how long indexing an archive again delays the next cleanup.
const MAX_REINDEXED_BATCHES: usize = 500;

/// The `reference_hash` of a mail without a reference. An empty one matches no search, but has the mail indexed.
pub(super) fn placeholder_hash(options: &MailOptions) -> Option<String> {
    (!options.recipient_name.is_empty()).then(String::new)
}

#[derive(Clone)]
pub(super) struct ReferenceKey {
    mac: Hmac<Sha256>,
    encrypted: Vec<u8>,
}

impl ReferenceKey {
    pub(super) fn hash(&self, domain: &str, text: &str) -> String {
        let mac = self.mac.clone().chain_update(format!("{domain} {text}"));
        format!("{:.32}", hex::encode(mac.finalize().into_bytes()))
    }

    /// The `reference_hash` of an archived mail; `None` if these options have nothing to index.
    fn archived_hash(&self, domain: &str, options: &MailOptions) -> Option<String> {
        options.reference.as_ref().map(|text| self.hash(domain, text)).or_else(|| placeholder_hash(options))
    }
}

impl Store {
    /// The HMAC key for search terms. It is stored encrypted, and not derived from the gateway's key, so that it
    /// survives that key's rotation.
    pub(super) async fn reference_key(&self) -> Result<ReferenceKey> {
        let mut encrypted = self.reference_secret().await?;
        if self.decrypt(&encrypted).is_err() {
            self.replace_reference_secret(encrypted).await?;
            encrypted = self.reference_secret().await?;
        }
        let mac =
            Hmac::<Sha256>::new_from_slice(&self.decrypt(&encrypted)?).map_err(|_| decode_error("secret"))?;
        Ok(ReferenceKey { mac, encrypted })
    }

    /// The encrypted HMAC key for search terms; empty if there is none yet.
    async fn reference_secret(&self) -> Result<Vec<u8>> {
        let select = sqlx::query("SELECT secret FROM secrets WHERE name = 'references'");
        let row = self.database.fetch_optional(select).await?;
        row.map_or(Ok(Vec::new()), |row| row.try_get::<Vec<u8>, _>("secret"))
    }

    /// Generates a new HMAC key and resets the index, unless a concurrent request has replaced `old_secret` already.
    async fn replace_reference_secret(&self, old_secret: Vec<u8>) -> Result<()> {
        let new_secret = self.encrypt(random_id().as_bytes())?;
        if old_secret.is_empty() {
            let insert =
                "INSERT INTO secrets (name, secret) VALUES ('references', $1) ON CONFLICT DO NOTHING";
            return self.database.execute(sqlx::query(insert).bind(new_secret)).await.map(drop);
        }
        tracing::warn!("no key decrypts the index of references, so it is rebuilt");
        let update = "UPDATE secrets SET secret = $1 WHERE name = 'references' AND secret = $2";
        let update = sqlx::query(update).bind(new_secret).bind(old_secret);
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                if update.execute(&mut *connection).await?.rows_affected() > 0 {
                    let reset = sqlx::query("UPDATE mails SET has_terms = 0 WHERE has_terms = 1");
                    reset.execute(&mut *connection).await?;
                    sqlx::query("DELETE FROM reference_terms").execute(connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    /// Adds the search terms that are missing, for one domain or for all.
    pub(crate) async fn index_references(&self, only_domain: Option<&str>) -> Result<()> {
        let key = self.reference_key().await?;
        let after_cursor =
            if only_domain.is_some() { "domain = $1 AND id > $2" } else { "(domain, id) > ($1, $2)" };
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE has_terms = 0 AND reference_hash IS NOT NULL AND {after_cursor} \
             ORDER BY domain, id LIMIT $3"
        );
        let mut cursor = (only_domain.unwrap_or_default().to_owned(), String::new());
        loop {
            let mails = self
                .fetch_mails(
                    sqlx::query(AssertSqlSafe(query.as_str())).bind(cursor.0).bind(cursor.1).bind(BATCH_SIZE),
                )
                .await?;
            let Some(last) = mails.last() else { break };
            cursor = (domain(&last.sender).to_owned(), last.id.to_string());
            self.add_search_terms(key.clone(), mails).await?;
        }
        if only_domain.is_none() {
            for _ in 0..MAX_REINDEXED_BATCHES {
                if !self.reindex_batch(&key).await? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Adds this version's search terms for a batch of mails that 0.4.0 has indexed. Returns whether more may remain.
    async fn reindex_batch(&self, key: &ReferenceKey) -> Result<bool> {
        let cursor = self.database.fetch_optional(sqlx::query("SELECT last_mail FROM reindexing")).await?;
        let Some(cursor) = cursor else { return Ok(false) };
        let after: String = cursor.try_get("last_mail")?;
        let select =
            sqlx::query("SELECT DISTINCT mail FROM reference_terms WHERE mail > $1 ORDER BY mail LIMIT $2");
        let rows = self.database.fetch_all(select.bind(&after).bind(BATCH_SIZE)).await?;
        let ids = rows.iter().map(|row| row.try_get("mail")).collect::<Result<Vec<MailId>>>()?;
        let Some(last) = ids.last() else {
            self.database.execute(sqlx::query("DELETE FROM reindexing")).await?;
            tracing::info!("finished indexing the references of an earlier gateway version");
            return Ok(false);
        };
        let mut mails = self.mails_by_id(&Vec::from_iter(&ids)).await?;
        // Two gateways then lock the rows in the same order.
        mails.sort_by(|one, other| one.id.cmp(&other.id));
        self.add_search_terms(key.clone(), mails).await?;
        let advance = sqlx::query("UPDATE reindexing SET last_mail = $2 WHERE last_mail = $1");
        // If another gateway was quicker, the rest is left to it.
        Ok(self.database.execute(advance.bind(&after).bind(last)).await? > 0)
    }

    async fn add_search_terms(&self, key: ReferenceKey, mails: Vec<Mail>) -> Result<()> {
        let mark_indexed = "UPDATE mails SET has_terms = 1, \
                     reference_hash = CASE WHEN archived = 1 THEN $2 ELSE reference_hash END \
                     WHERE id = $1 AND reference_hash IS NOT NULL \
                     AND EXISTS (SELECT 1 FROM secrets WHERE secret = $3)";
        let insert =
            "INSERT INTO reference_terms (mail, term, submitted) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                for mail in mails {
                    // A mail whose options can't be decrypted stays unmarked, so that it is retried later.
                    let Some(hash) = key.archived_hash(domain(&mail.sender), &mail.options) else { continue };
                    let mark_indexed = sqlx::query(mark_indexed).bind(&mail.id).bind(hash);
                    if mark_indexed
                        .bind(key.encrypted.clone())
                        .execute(&mut *connection)
                        .await?
                        .rows_affected()
                        == 0
                    {
                        continue;
                    }
                    let mut terms =
                        mail.options.reference.as_deref().map(reference::terms).unwrap_or_default();
                    terms.extend(reference::name_terms(&mail.options.recipient_name).concat());
                    for term in terms {
                        let insert =
                            sqlx::query(insert).bind(&mail.id).bind(key.hash(domain(&mail.sender), &term));
                        insert.bind(millis(mail.created)).execute(&mut *connection).await?;
                    }
                }
                Ok(())
            })
        });
        change.await
    }

    /// The statements that erase what a mail's row says about its content, except for the hashes that tie the sender's
    /// files to it. `keeps_reference` preserves the fields by which it is searched.
    pub(super) async fn archiving_statements(
        &self,
        mail: &Mail,
        keeps_reference: bool,
    ) -> Result<Vec<Query<'static>>> {
        let is_undecidable = mail.undecidable_since().is_some();
        let mut attachments = mail.options.attachments.clone();
        attachments.files.iter_mut().for_each(|file| file.name = None);
        let retained_options = MailOptions {
            attachments,
            letter_sha256: mail.options.letter_sha256,
            // While its request can be repeated, a restore must find that the key is used.
            idempotency_key: mail.options.idempotency_key.clone().filter(|_| {
                fairpost::now() < mail.created.plus(super::idempotent_requests::REQUEST_RETENTION)
            }),
            reference: mail.options.reference.clone().filter(|_| keeps_reference),
            sent_by: reference::sent_by(mail).filter(|_| keeps_reference).map(str::to_owned),
            recipient_name: if keeps_reference { mail.options.recipient_name.clone() } else { String::new() },
            // An undecidable mail needs these two for the notification of a late proof, which no summary replaces.
            is_silent: is_undecidable && mail.options.is_silent && mail.options.mailing.is_none(),
            sender_language: mail.options.sender_language.clone().filter(|_| is_undecidable),
            ..MailOptions::default()
        };
        let hash = match &retained_options.reference {
            Some(text) => Some(self.reference_key().await?.hash(domain(&mail.sender), text)),
            None => placeholder_hash(&retained_options),
        };
        let options = (retained_options != MailOptions::default())
            .then(|| self.encrypt_json(&retained_options))
            .transpose()?;
        let delete = hash.is_none().then(|| sqlx::query(DELETE_TERMS_SQL).bind(mail.id.clone()));
        // The fingerprint is a hash of the content that is not encrypted.
        let update = "UPDATE mails SET archived = 1, fingerprint = id, plain_subject = '', encrypted_subject = $2, \
                      message_id = '', options = $3, reference_hash = $4 WHERE id = $1";
        let update =
            sqlx::query(update).bind(mail.id.clone()).bind(self.encrypt(b"")?).bind(options).bind(hash);
        Ok([update].into_iter().chain(delete).collect())
    }
}
