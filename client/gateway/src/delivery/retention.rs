//! Reconciles a gateway's retention settings with its database's, and says where they differ.

use std::fmt;

use fairpost::Timestamp;

use crate::common::metrics;
use crate::config::Config;
use crate::model::retention::{Record, Setting, UNKNOWN};
use crate::storage::store::{Database, Result};

/// A setting whose configured value is not in force.
pub(crate) enum Difference {
    /// Nothing says how long the archive is to be kept.
    Unknown,
    Missing {
        setting: Setting,
        in_force: u32,
    },
    Lowered {
        setting: Setting,
        value: u32,
        from: Timestamp,
        mails: u64,
    },
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Unknown => f.write_str(
                "the database has an archive, but no period for it: no evidence is erased until \
                 evidence.keep_days is set",
            ),
            Self::Missing { setting, in_force } => {
                write!(f, "{} is not set, so it stays at {}", setting.key(), setting.show(in_force))
            }
            Self::Lowered { setting, value, from, mails } => {
                let part = match setting {
                    Setting::ContentDays => "content",
                    Setting::EvidenceDays => "evidence",
                    Setting::References => "references",
                };
                let (key, value) = (setting.key(), setting.show(value));
                write!(
                    f,
                    "{key} = {value} takes effect at {from}, and will erase the {part} of {mails} mails"
                )
            }
        }
    }
}

/// Makes the configuration's dates follow the database.
pub(crate) async fn load(database: &Database, config: &Config) -> Result<()> {
    let records = database.retention().await?;
    *config.recorded_retention.values() = records;
    Ok(())
}

/// Records this gateway's settings, and reports differences in the log and the metrics.
pub(crate) async fn reconcile(database: &Database, config: &Config, now: Timestamp) -> Result<()> {
    for setting in Setting::ALL {
        loop {
            let (old, new) = step(database, config, setting, now).await?;
            if old == new || database.replace_retention(setting, old, new).await? {
                break;
            }
        }
        let difference = difference(database, config, setting, now).await?;
        difference.iter().for_each(|difference| tracing::warn!("{difference}"));
        let lowered = match difference {
            Some(Difference::Lowered { from, mails, .. }) => Some((from, mails)),
            _ => None,
        };
        metrics::retention(setting.key(), matches!(difference, Some(Difference::Unknown)), lowered);
    }
    load(database, config).await
}

/// Changes nothing.
pub(crate) async fn difference(
    database: &Database,
    config: &Config,
    setting: Setting,
    now: Timestamp,
) -> Result<Option<Difference>> {
    let (_, Record { in_force, lowered }) = step(database, config, setting, now).await?;
    Ok(match lowered {
        Some((value, from)) => {
            let mails = database.mails_affected(setting, value, from).await?;
            Some(Difference::Lowered { setting, value, from, mails })
        }
        None if in_force == config.configured(setting).value => None,
        None if in_force == UNKNOWN => Some(Difference::Unknown),
        None => Some(Difference::Missing { setting, in_force }),
    })
}

/// A setting's record, and what this gateway makes of it.
async fn step(
    database: &Database,
    config: &Config,
    setting: Setting,
    now: Timestamp,
) -> Result<(Record, Record)> {
    let old = database.retention().await?.remove(&setting).unwrap_or_default();
    let new = old.next(config.configured(setting), now);
    // An archive that has no mail a day beyond the period shows no sign of a longer one.
    if let Some((value, _)) = new.lowered.filter(|_| old.in_force == UNKNOWN)
        && database.mails_affected(setting, value.saturating_add(1), now).await? == 0
    {
        return Ok((old, Record { in_force: value, lowered: None }));
    }
    Ok((old, new))
}
