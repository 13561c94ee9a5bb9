//! What the gateway keeps, and who else might read it.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::{Check, Finding, Level, there};
use crate::metrics::OVERDUE;
use crate::store::Store;
use crate::vault::Vault;
use crate::{Config, authority, this_machine};

/// An authority whose certificate ends within so many days is to be replaced: clusters that know the next one take a while.
const SOON: u64 = 180;
/// How long the database may take to answer.
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) async fn look(config: &Config) -> Vec<Finding> {
    let mut checks = vec![keys(config), recovery(config)];
    checks.extend(authority::all(config).map(|(certified, folder)| ends(config, certified, folder)));
    checks.push(data(config));
    if checks.last().is_some_and(|data| data.level <= Level::Note) {
        checks.push(database(config).await);
    }
    checks
}

fn keys(config: &Config) -> Finding {
    let name = config.keys.display().to_string();
    let check = Check { name: "keys", subject: &name };
    match Vault::open(&config.keys, &config.recovery) {
        Ok(_) => check.ok("it opens the secrets in the database"),
        Err(error) => {
            let advice = "a new gateway gets one from `fairpost-gateway key new`; one that was lost comes back from your safe, or by \
                          `fairpost-gateway key recover`";
            check.fails(format!("{error:#}"), advice)
        }
    }
}

fn recovery(config: &Config) -> Finding {
    let check = Check { name: "recovery", subject: "" };
    if config.recovery.is_empty() {
        let advice = "make a key on a machine of its own (`age-keygen`), keep it in a safe, and name its `age1…` in `recovery`";
        return check.is(
            Level::Warning,
            "whoever loses the gateway's key loses all customers' identities",
            advice,
        );
    }
    check.ok(format!("{} more keys open the secrets in the database", config.recovery.len()))
}

fn ends(config: &Config, certified: authority::Certified, folder: &Path) -> Finding {
    let check = Check { name: "authority", subject: certified.key() };
    let now = fairpost::now();
    let end = match authority::end(config, folder, now) {
        Ok(end) => end,
        Err(error) => {
            let advice = "it takes ca.crt and ca.key (mode 0600); `fairpostctl ca init` makes an authority for a new cluster";
            return check.fails(format!("{error:#}"), advice);
        }
    };
    let days = end.seconds().saturating_sub(now.seconds()) / 86_400;
    let advice = "nobody whom it certified can take part afterwards: have a cluster whose proposal names the next authority, and give it \
                  the new mails by its weight";
    match days {
        0 => check.fails(format!("it ends at {end}"), advice),
        1..SOON => check.is(Level::Warning, format!("{days} days are left"), advice),
        _ => check.ok(format!("{days} days are left")),
    }
}

/// Whether the folder is there, and is the own one of whoever looks.
fn data(config: &Config) -> Finding {
    let name = config.data.display().to_string();
    let check = Check { name: "data", subject: &name };
    let folder = there(&config.data);
    let Ok(found) = std::fs::metadata(folder) else {
        return check.fails("it can't be looked at", "run this command as the gateway's user");
    };
    if Some(found.uid()) != this_machine::user() {
        let advice = "look as the gateway's user, who owns the database: `runuser -u fairpost -- fairpost-gateway check …`";
        return check.is(Level::Warning, format!("{} belongs to somebody else", folder.display()), advice);
    }
    if folder != config.data {
        return check.is(Level::Note, "it is not there yet", "the gateway makes it at its first start");
    }
    if !fairpost_api::platform::is_private(&found) {
        let advice = format!("chmod 700 {name}");
        return check.is(
            Level::Warning,
            format!("others may look into it (mode {:o})", found.mode() & 0o777),
            &advice,
        );
    }
    check.ok("only its owner may look into it")
}

async fn database(config: &Config) -> Finding {
    let check =
        Check { name: "database", subject: if config.database.is_some() { "PostgreSQL" } else { "SQLite" } };
    if config.database.is_none() && !config.data.join("gateway.db").exists() {
        return check.is(Level::Note, "there is none yet", "the gateway makes it at its first start");
    }
    let advice =
        "see that it runs and that `database` and `files` are right; the gateway takes no mail without them";
    let asking = async {
        let store = Store::open(&config.database(), &config.files()).await?;
        anyhow::Ok(store.backlog(fairpost::now(), OVERDUE).await?)
    };
    match timeout(PATIENCE, asking).await {
        Ok(Ok((0, all))) => check.ok(format!("it answers; {all} tasks are left, none is overdue")),
        Ok(Ok((late, all))) => {
            let advice = "nobody does them: start a gateway that shares this database, or see its log";
            check.is(Level::Warning, format!("{late} of {all} tasks are overdue"), advice)
        }
        Ok(Err(error)) => check.fails(format!("{error:#}"), advice),
        Err(_) => check.fails("it does not answer", advice),
    }
}
