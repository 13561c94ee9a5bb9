//! An owner's mails and events, page by page, the newest first.

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::closed_accounts::Tenure;
use super::columns::MAIL_COLUMNS;
use super::mails::reference_hash;
use super::{Result, Store, decode_error, millis, time};
use crate::model::{AddressOrDomain, EventTopic, Mail, MailId, Stage, reference};

/// A pagination cursor: the time in milliseconds and the id of the last item of the previous page.
pub(crate) type Cursor = (i64, String);

/// Which mails are listed. Each field that is set narrows the list.
#[derive(Clone, Debug, Default)]
pub struct MailFilter {
    /// At this stage.
    pub stage: Option<Stage>,
    /// To this address, in any letter case.
    pub recipient: Option<Address>,
    /// To an address that contains this, or to a name with these words, in any letter case and without accents.
    pub recipient_part: Option<String>,
    /// With a failure or a report that the sender has not dismissed.
    pub needs_attention: bool,
    /// With exactly this reference.
    pub reference: Option<String>,
    /// With a reference that has these words in a row, or with this number. `reference` overrides it.
    pub reference_words: Option<String>,
    /// Submitted at or after this time.
    pub created_from: Option<Timestamp>,
    /// Submitted before this time.
    pub created_before: Option<Timestamp>,
    /// Of this owner of the domain; by default, of the current one.
    pub tenure: Option<Tenure>,
}

/// One way in which a mail can match a filter. A query for each lets all of them follow an index.
#[derive(Default)]
struct Lookup {
    id: Option<MailId>,
    reference_hash: Option<String>,
    /// Search terms that must all match, not hashed yet.
    search_terms: Vec<String>,
}

/// An event as it is stored.
pub(crate) struct EventRecord {
    pub(crate) mail: MailId,
    pub(crate) topic: EventTopic,
    pub(crate) created: Timestamp,
}

impl EventRecord {
    pub(super) fn read(row: &sqlx::any::AnyRow) -> Result<Self> {
        let topic = EventTopic::from_name(row.try_get("stage")?).ok_or_else(|| decode_error("stage"))?;
        Ok(Self { mail: row.try_get("mail")?, topic, created: time(row.try_get("created")?) })
    }

    pub(crate) fn cursor(&self) -> Cursor {
        (millis(self.created), format!("{}_{}", self.mail, self.topic.name()))
    }
}

impl Store {
    pub(crate) async fn mails_of(
        &self,
        owner: &AddressOrDomain,
        filter: &MailFilter,
        after: Option<Cursor>,
        limit: u32,
    ) -> Result<Vec<Mail>> {
        let mut mails = Vec::new();
        for lookup in self.lookups(owner, filter).await? {
            mails.extend(self.select_mails(owner, filter, lookup, after.clone(), limit).await?);
        }
        mails.sort_by(|one, other| (other.created, &other.id).cmp(&(one.created, &one.id)));
        mails.dedup_by(|one, other| one.id == other.id);
        mails.truncate(limit as usize);
        Ok(mails)
    }

    /// The alternative index lookups by which a mail can match the filter: by its sender's reference, or by its number.
    async fn lookups(&self, owner: &AddressOrDomain, filter: &MailFilter) -> Result<Vec<Lookup>> {
        let mut lookups = Vec::new();
        if let Some(reference) = &filter.reference {
            // An archived mail has the keyed hash.
            let keyed_hash = self.reference_key().await?.hash(owner.domain(), reference);
            for hash in [reference_hash(reference), keyed_hash] {
                lookups.push(Lookup { reference_hash: Some(hash), ..Lookup::default() });
            }
        } else if let Some(search_text) = &filter.reference_words {
            for search_terms in reference::search_alternatives(search_text) {
                lookups.push(Lookup { search_terms, ..Lookup::default() });
            }
            for id in self.ids_by_number(search_text).await? {
                lookups.push(Lookup { id: Some(id), ..Lookup::default() });
            }
        } else {
            lookups.push(Lookup::default());
        }
        Ok(lookups)
    }

    /// The ids of the mails with this number, whoever sent them; none if that is not a mail's number.
    pub(crate) async fn ids_by_number(&self, search_text: &str) -> Result<Vec<MailId>> {
        let Some(digits) = reference::read_number(search_text) else { return Ok(Vec::new()) };
        let query = sqlx::query("SELECT id FROM mails WHERE exchange BETWEEN $1 AND $2");
        let query = query.bind(format!("{digits:0<64}")).bind(format!("{digits:f<64}"));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("id")).collect()
    }

    async fn select_mails(
        &self,
        owner: &AddressOrDomain,
        filter: &MailFilter,
        lookup: Lookup,
        after: Option<Cursor>,
        limit: u32,
    ) -> Result<Vec<Mail>> {
        let mut search_terms = lookup.search_terms;
        let mut name_terms = filter.recipient_part.as_deref().map(reference::name_terms).unwrap_or_default();
        if !search_terms.is_empty() || !name_terms.is_empty() {
            Box::pin(self.index_references(Some(owner.domain()))).await?;
            let key = self.reference_key().await?;
            search_terms
                .iter_mut()
                .chain(name_terms.iter_mut().flatten())
                .for_each(|term| *term = key.hash(owner.domain(), term));
        }
        let (source, time_column, id_column) = match search_terms.is_empty() {
            // CROSS JOIN makes SQLite start with the terms.
            false => ("reference_terms CROSS JOIN mails WHERE id = mail AND", "submitted", "mail"),
            true => ("mails WHERE", "created", "id"),
        };
        let conditions = [
            (owner_column(owner, "lower(sender)"), Some(owner.to_string().to_ascii_lowercase())),
            ("stage", filter.stage.map(|stage| stage.name().to_owned())),
            (
                "lower(recipient)",
                filter.recipient.as_ref().map(|address| address.as_str().to_ascii_lowercase()),
            ),
            ("id", lookup.id.as_ref().map(MailId::to_string)),
            ("reference_hash", lookup.reference_hash),
            ("term", search_terms.first().cloned()),
        ];
        let ownership_period = match filter.tenure {
            Some(ownership_period) => ownership_period,
            None => self.ownership_period(owner.domain(), 0).await?,
        };
        let earliest_millis =
            millis(filter.created_from.unwrap_or(ownership_period.from).max(ownership_period.from));
        let ownership_end = ownership_period.closed.map_or(i64::MAX, |closed_at| millis(closed_at) + 1);
        let upper_bound = (filter.created_before.map_or(i64::MAX, millis).min(ownership_end), String::new());
        let (created, id) = after.map_or(upper_bound.clone(), |after| after.min(upper_bound));
        let (mut clause, mut values) = equalities(conditions, 5);
        let mut add_parameter = |value: &str| {
            values.push(value.to_owned());
            4 + values.len()
        };
        let has_term = |index: usize| {
            format!(
                "EXISTS (SELECT 1 FROM reference_terms AS own WHERE own.mail = mails.id AND own.term = ${index})"
            )
        };
        for term in search_terms.iter().skip(1) {
            clause += &format!(" AND {}", has_term(add_parameter(term)));
        }
        if let Some(part) = &filter.recipient_part {
            let has_word = |terms: &[String; 2]| {
                format!("({})", terms.each_ref().map(|term| has_term(add_parameter(term))).join(" OR "))
            };
            let name_condition: Vec<_> = name_terms.iter().map(has_word).collect();
            let name_condition =
                if name_condition.is_empty() { "FALSE".to_owned() } else { name_condition.join(" AND ") };
            let part_index = add_parameter(&stored_address_part(part));
            // Unlike LIKE, this has no wildcards.
            clause += &format!(
                " AND (replace(lower(recipient), ${part_index}, '') <> lower(recipient) OR {name_condition})"
            );
        }
        if filter.needs_attention {
            clause += " AND attention = 1";
        }
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM {source} ({time_column}, {id_column}) < ($1, $2) \
             AND {time_column} >= $3{clause} ORDER BY {time_column} DESC, {id_column} DESC LIMIT $4"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(created).bind(id).bind(earliest_millis);
        self.fetch_mails(
            values.into_iter().fold(query.bind(i64::from(limit)), |query, value| query.bind(value)),
        )
        .await
    }

    /// `topic` is the name of an [`EventTopic`], or `report` for all reports.
    pub(crate) async fn events_of(
        &self,
        owner: &AddressOrDomain,
        topic: Option<&str>,
        mail: Option<&MailId>,
        after: Option<Cursor>,
        limit: u32,
    ) -> Result<Vec<EventRecord>> {
        let (created, id) = after.unwrap_or((i64::MAX, String::new()));
        let (clause, values) = event_conditions(owner, topic, mail, 4);
        let query = format!(
            "SELECT mail, stage, created FROM api_events WHERE created <= $1 AND (created < $1 OR mail || '_' || \
             stage < $2)\
             {clause} ORDER BY created DESC, mail || '_' || stage DESC LIMIT $3"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(created).bind(id).bind(i64::from(limit));
        let rows =
            self.database.fetch_all(values.into_iter().fold(query, |query, value| query.bind(value))).await?;
        rows.iter().map(EventRecord::read).collect()
    }
}

/// A part of an address as it is stored: in lower case, with the labels of an internationalized domain in ASCII.
fn stored_address_part(part: &str) -> String {
    let (local_part, domain) = part.split_at(part.rfind('@').map_or(0, |at| at + 1));
    let domain = idna::domain_to_ascii(domain).unwrap_or_else(|_| domain.to_owned());
    format!("{local_part}{domain}").to_ascii_lowercase()
}

/// The filter of a list of events, as [`equalities`] returns it.
pub(super) fn event_conditions(
    owner: &AddressOrDomain,
    topic: Option<&str>,
    mail: Option<&MailId>,
    first_index: usize,
) -> (String, Vec<String>) {
    // No index serves an expression. SQLite would prefer the owner's, which has the list's order, to the mail's.
    let owner_column =
        format!("{}{}", owner_column(owner, "sender"), if mail.is_some() { " || ''" } else { "" });
    let conditions = [
        (owner_column.as_str(), Some(owner.to_string().to_ascii_lowercase())),
        (if topic == Some("report") { "substr(stage, 1, 6)" } else { "stage" }, topic.map(str::to_owned)),
        ("mail", mail.map(MailId::to_string)),
    ];
    let (clause, values) = equalities(conditions, first_index);
    // A former owner's open mails still have events.
    let current_owner_filter = " AND NOT EXISTS (SELECT 1 FROM closed_accounts WHERE closed_domain = api_events.domain \
                  AND closed >= (SELECT created FROM mails WHERE id = api_events.mail))";
    (clause + current_owner_filter, values)
}

pub(super) const fn owner_column(owner: &AddressOrDomain, sender_column: &'static str) -> &'static str {
    match owner {
        AddressOrDomain::Address(_) => sender_column,
        AddressOrDomain::Domain(_) => "domain",
    }
}

/// ` AND column = $n` for each value that is set, from `first_index` on, so that the planner can choose an index.
fn equalities<const N: usize>(
    conditions: [(&str, Option<String>); N],
    first_index: usize,
) -> (String, Vec<String>) {
    let set_values = conditions.into_iter().filter_map(|(column, value)| Some((column, value?)));
    set_values
        .zip(first_index..)
        .map(|((column, value), index)| (format!(" AND {column} = ${index}"), value))
        .unzip()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::MailId;
    use crate::testing::{Provider, address};

    #[tokio::test]
    async fn one_mails_events_are_read_by_its_id() {
        let (_provider, gateway) = Provider::with_gateway().await;
        let owners = [
            AddressOrDomain::Address(address("anna@example.org")),
            AddressOrDomain::Domain("example.org".into()),
        ];
        let lists = ["created <= 9 ORDER BY created DESC", "feed_number > 0 ORDER BY feed_number"];
        for (owner, list) in owners.iter().flat_map(|owner| lists.map(|list| (owner, list))) {
            for (mail, index) in [(Some(&MailId::new("id")), "(mail=?)"), (None, "api_events_by_")] {
                let (clause, values) = event_conditions(owner, None, mail, 1);
                let query =
                    format!("EXPLAIN QUERY PLAN SELECT stage FROM api_events WHERE 1 = 1{clause} AND {list}");
                let query = values
                    .into_iter()
                    .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, value| query.bind(value));
                let plan: String = gateway.store.database.fetch_all(query).await.unwrap()[0].get("detail");
                assert!(plan.contains(index), "{owner}, {list}: {plan}");
            }
        }
    }
}
