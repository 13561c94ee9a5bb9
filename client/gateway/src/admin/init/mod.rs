//! Writes a new gateway's keys and configuration, and the additions to Postfix and OpenDKIM for its domain.
//!
//! It changes nothing outside its own directory but the recovery key's file and the database, and overwrites nothing.

mod database;
pub mod domain;
#[cfg(test)]
mod install_tests;

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};
use fairpost::internal::address;
use fairpost::internal::identification::{OperatorId, TrustedCa};
use fairpost::trust;

use crate::config::SECRET_FILE_NAME;
use crate::delivery::brand;
use crate::model::{domain, random_id};
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest;
pub use database::create_database;

/// The package's templates, which are for `example.org`.
const POSTFIX_TEMPLATES: [(&str, &str); 8] = [
    ("add-login.sh", include_str!("../../../../../ops/postfix/add-login.sh")),
    ("add-port.sh", include_str!("../../../../../ops/postfix/add-port.sh")),
    ("add-relay-login.sh", include_str!("../../../../../ops/postfix/add-relay-login.sh")),
    ("restrict-dkim.sh", include_str!("../../../../../ops/postfix/restrict-dkim.sh")),
    ("main.cf", include_str!("../../../../../ops/postfix/main.cf")),
    ("master.cf", include_str!("../../../../../ops/postfix/master.cf")),
    ("fairpost-senders.regexp", include_str!("../../../../../ops/postfix/fairpost-senders.regexp")),
    ("opendkim.conf", include_str!("../../../../../ops/postfix/opendkim.conf")),
];

const RECIPIENT_CA_DIRECTORY: &str = "recipient-ca";
/// A week includes working days, whenever it begins.
const DEFAULT_DEADLINE_DAYS: u64 = 7;

/// The inputs for setting up a new gateway.
pub struct InitOptions {
    /// The mail domain of whoever runs the gateway.
    pub domain: String,
    /// Whether a new CA for customers may certify any address, instead of only that domain.
    pub is_provider: bool,
    /// What mails, pages and new CAs call whoever runs the gateway; by default the domain.
    pub name: Option<String>,
    /// The operator ID of new CAs; by default that of `recipient_ca`, or the domain.
    pub operator: Option<OperatorId>,
    /// The cluster's trust file.
    pub trust: PathBuf,
    /// The directory of a CA for customers that the cluster trusts; without it, one is created.
    pub ca: Option<PathBuf>,
    /// The same for recipients; without it, `ca` serves both, or a second CA is created.
    pub recipient_ca: Option<PathBuf>,
    /// Where the keys of new CAs are generated.
    pub hsm: Option<user_certificate_ca::HsmToken>,
    /// Where the configuration goes.
    pub directory: PathBuf,
    /// Where the gateway keeps its data.
    pub data: PathBuf,
    /// Where the recovery key goes.
    pub recovery_key: PathBuf,
}

/// Writes the files, and returns what the administrator has to do next.
///
/// # Errors
///
/// When an input is wrong or a file exists, before anything is written; or when a file can't be written.
pub fn run(options: &InitOptions) -> anyhow::Result<String> {
    let directory = &options.directory;
    let now = fairpost::now();
    let postmaster = address::read(&format!("postmaster@{}", options.domain.trim().trim_end_matches('.')));
    let domain =
        domain(&postmaster.with_context(|| format!("{:?} is not a valid mail domain", options.domain))?)
            .to_owned();
    let cluster = trust::load(&options.trust).with_context(|| options.trust.display().to_string())?;
    ensure!(options.hsm.is_none() || options.ca.is_none(), "--pkcs11-module is for new CAs: leave out --ca");
    // The cluster must already trust any existing CA for this domain.
    for ca in options.ca.iter().chain(&options.recipient_ca) {
        user_certificate_ca::is_believed(&domain, ca, &cluster, now)
            .with_context(|| format!("the CA in {} can't be used with this cluster", ca.display()))?;
    }
    let name = options.name.as_deref().map(|name| brand::validate_line("--name", name)).transpose()?;
    let operator = operator_id(options, &domain)?;
    let new_paths = [
        "gateway.toml",
        "gateway.key",
        SECRET_FILE_NAME,
        "cluster.trust",
        "ca",
        RECIPIENT_CA_DIRECTORY,
        "postfix",
        "install.sh",
    ]
    .map(|name| directory.join(name));
    for path in new_paths.iter().chain([&options.recovery_key]) {
        ensure!(
            path.symlink_metadata().is_err(),
            "{} exists already, and nothing was changed",
            path.display()
        );
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .with_context(|| directory.display().to_string())?;

    let (recipient_ca, ca_instructions) = set_up_cas(options, &domain, name.as_deref(), &operator)?;
    let (recovery_secret, recovery_public_key) = encryption_at_rest::generate_key();
    create_file(&options.recovery_key, 0o600, recovery_secret.as_bytes())?;
    create_file(&directory.join("gateway.key"), 0o600, encryption_at_rest::generate_key().0.as_bytes())?;
    create_file(&directory.join(SECRET_FILE_NAME), 0o600, random_id().as_bytes())?;
    trust::save(&directory.join("cluster.trust"), &cluster)?;
    let for_domain = |template: &str| template.replace("example.org", &domain);
    let data = toml::Value::from(std::path::absolute(&options.data)?.display().to_string());
    // The gateway would refuse every mail whose default deadline is beyond the cluster's limit.
    let max_days = cluster.view().parameters().longest_lifetime.millis() / 86_400_000;
    let config = for_domain(include_str!("gateway.toml"))
        .replace("DAYS", &max_days.clamp(1, DEFAULT_DEADLINE_DAYS).to_string())
        .replace("RECOVERY", &recovery_public_key)
        .replace("RECIPIENT_CA", recipient_ca)
        .replace(
            "\nname = \"NAME\"",
            &format!("\nname = {}", toml::Value::from(name.as_deref().unwrap_or(&domain))),
        )
        .replacen("\"DATA\"", &data.to_string(), 1);
    create_file(&directory.join("gateway.toml"), 0o644, config.as_bytes())?;
    fs::create_dir(directory.join("postfix"))?;
    fs::create_dir_all(directory.join("customers"))?;
    for (name, template) in POSTFIX_TEMPLATES {
        create_file(&directory.join("postfix").join(name), 0o644, for_domain(template).as_bytes())?;
    }
    create_file(&directory.join("install.sh"), 0o755, include_bytes!("install.sh"))?;

    let template_lines = |name: &str| {
        let template =
            POSTFIX_TEMPLATES.iter().find(|(file_name, _)| *file_name == name).map_or("", |(_, text)| text);
        let lines =
            template.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
        lines.map(|line| format!("    {}\n", for_domain(line))).collect::<String>()
    };
    Ok(format!(
        include_str!("next-steps.txt"),
        directory = directory.display(),
        recovery_key = options.recovery_key.display(),
        domain = domain,
        new_ca = ca_instructions,
        main = template_lines("main.cf"),
        master = template_lines("master.cf"),
        dkim = dkim_record(&directory.join("postfix"))
            .unwrap_or_else(|| "(install.sh makes the key and prints this value)".to_owned()),
    ))
}

fn operator_id(options: &InitOptions, domain: &str) -> anyhow::Result<OperatorId> {
    let recipient_ca =
        options.recipient_ca.as_deref().map(user_certificate_ca::read_ca_details).transpose()?;
    match (recipient_ca.as_ref().and_then(TrustedCa::operator), &options.operator) {
        (Some(old), Some(new)) if old != new => bail!("--recipient-ca has the operator ID {old}, not {new}"),
        (Some(id), _) | (None, Some(id)) => Ok(id.clone()),
        (None, None) => user_certificate_ca::read_operator_id(domain),
    }
}

/// Creates or copies the CAs. Returns the directory of the one for recipients, and what the administrator must know.
fn set_up_cas(
    options: &InitOptions,
    domain: &str,
    name: Option<&str>,
    operator: &OperatorId,
) -> anyhow::Result<(&'static str, String)> {
    let set_up = |source: &Option<PathBuf>, directory: &str, name: String, domains: &[String]| {
        let directory = options.directory.join(directory);
        match source {
            Some(source) => user_certificate_ca::copy(source, &directory).map(|()| String::new()),
            None => {
                user_certificate_ca::create(Some(operator), &directory, &name, domains, options.hsm.as_ref())
            }
        }
    };
    let domains = if options.is_provider { Vec::new() } else { vec![domain.to_owned()] };
    let subject = name.map_or_else(|| format!("Certified mail of {domain}"), str::to_owned);
    let mut instructions = set_up(&options.ca, "ca", subject, &domains)?;
    if options.ca.is_some() && options.recipient_ca.is_none() {
        let note = "One CA will identify both senders and recipients, and delivery certificates will say so.\n\
                    For production, create two with `fairpost-gateway ca`.\n\n";
        return Ok(("ca", note.to_owned()));
    }
    instructions += &set_up(
        &options.recipient_ca,
        RECIPIENT_CA_DIRECTORY,
        format!("Pickup service of {}", name.unwrap_or(domain)),
        &[],
    )?;
    if !instructions.is_empty() {
        instructions = format!(
            "Send the new CA certificates to the cluster's operators. No mail can be certified until they have added\n\
             them.\n\n{instructions}\n"
        );
    }
    Ok((RECIPIENT_CA_DIRECTORY, instructions))
}

/// Has OpenDKIM make its key, and returns the TXT record's value. None if it is not installed.
fn dkim_record(directory: &Path) -> Option<String> {
    let output =
        Command::new("opendkim-genkey").args(["-s", "fairpost", "-D"]).arg(directory).output().ok()?;
    let record =
        fs::read_to_string(directory.join("fairpost.txt")).ok().filter(|_| output.status.success())?;
    Some(record.split('"').skip(1).step_by(2).map(|part| format!("\"{part}\"")).collect::<Vec<_>>().join(" "))
}

fn create_file(path: &Path, mode: u32, content: &[u8]) -> anyhow::Result<()> {
    let write = || {
        let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(content)?;
        file.sync_all()
    };
    write().with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::delivery::gateway::Gateway;
    use crate::frontends::lmtp::login::LoginSecret;
    use crate::testing::{Provider, send};

    fn setup(provider: &Provider, ca: &Provider) -> InitOptions {
        let path = |name| provider.folder.path().join(name);
        InitOptions {
            domain: "Bank.Example.".to_owned(),
            is_provider: false,
            name: None,
            operator: None,
            trust: provider.trust_file(),
            ca: Some(ca.folder.path().join("ca")),
            recipient_ca: None,
            hsm: None,
            directory: path("etc"),
            data: path("a \"quoted\" name"),
            recovery_key: path("recovery.key"),
        }
    }

    #[tokio::test]
    async fn the_written_configuration_certifies_mail() {
        let provider = Provider::new();
        let setup = setup(&provider, &provider);
        let steps = run(&setup).unwrap();
        assert!(
            steps.contains("relay_domains = certified.bank.example") && !steps.contains("example.org"),
            "{steps}"
        );
        assert!(steps.contains("_dmarc.certified.bank.example. TXT \"v=DMARC1;"), "{steps}");
        let mut config = Config::read(&setup.directory.join("gateway.toml")).unwrap();
        assert_eq!((config.evidence.keep_days, &config.data), (Some(3653), &setup.data));
        assert!(config.evidence.keep_references);
        LoginSecret::read(&config.login_secret_file()).unwrap();
        config.cards.ask_providers = false;
        let mail = send(
            &Gateway::open(config.clone()).await.unwrap(),
            "anna@bank.example",
            "ben@example.net",
            "Notice",
        )
        .await;
        let recovered = Gateway::open(Config { keys: setup.recovery_key.clone(), ..config }).await.unwrap();
        assert_eq!(recovered.store.expect_mail(&mail.id).await.subject, "Notice");
        assert!(run(&setup).unwrap_err().to_string().contains("exists already"));
    }

    #[test]
    fn recipients_get_a_week_and_a_reminder() {
        let provider = Provider::new();
        let setup = setup(&provider, &provider);
        run(&setup).unwrap();
        let defaults = Config::read(&setup.directory.join("gateway.toml")).unwrap().provider;
        assert_eq!((defaults.days, defaults.reminders), (Some(7), Some(vec!["3d".parse().unwrap()])));
    }

    #[test]
    fn new_cas_are_separate_and_constrained() {
        let provider = Provider::new();
        let setup = InitOptions { ca: None, ..setup(&provider, &provider) };
        let (steps, trust) = (run(&setup).unwrap(), trust::load(&setup.trust).unwrap());
        let config = Config::read(&setup.directory.join("gateway.toml")).unwrap();
        let scopes = user_certificate_ca::all(&config).map(|(_, folder)| {
            let ca = user_certificate_ca::trust_anchor_or_self(folder, trust.view()).unwrap();
            assert!(steps.contains(&ca.fingerprint.to_string()), "{steps}");
            assert_eq!(ca.operator_label(), "operator ID bank.example");
            ca.scope()
        });
        assert_eq!(scopes.collect::<Vec<_>>(), ["may certify only bank.example", "may certify any address"]);
    }

    #[test]
    fn providers_cas_name_only_the_provider() {
        let (provider, name) = (Provider::new(), "Pöst \"DATA\", example.org");
        let setup = InitOptions {
            ca: None,
            is_provider: true,
            name: Some(name.to_owned()),
            ..setup(&provider, &provider)
        };
        run(&setup).unwrap();
        let config = Config::read(&setup.directory.join("gateway.toml")).unwrap();
        assert_eq!((config.provider.name.as_deref(), &config.data), (Some(name), &setup.data));
        let names = user_certificate_ca::all(&config).map(|(_, folder)| {
            let ca = user_certificate_ca::read_ca_details(folder).unwrap();
            assert_eq!((&ca.domains, ca.operator().unwrap().as_str()), (&None, "bank.example"));
            ca.name
        });
        assert_eq!(names.collect::<Vec<_>>(), [name.to_owned(), format!("Pickup service of {name}")]);

        let second =
            InitOptions { recipient_ca: Some(setup.directory.join(RECIPIENT_CA_DIRECTORY)), ..setup };
        assert_eq!(operator_id(&second, "other.example").unwrap().as_str(), "bank.example");
        let renamed = InitOptions { operator: OperatorId::parse("other.example"), ..second };
        assert!(operator_id(&renamed, "other.example").is_err());
    }

    #[test]
    fn wrong_input_writes_nothing() {
        let provider = Provider::new();
        let no_domain =
            InitOptions { domain: "a b\nrelayhost = x".to_owned(), ..setup(&provider, &provider) };
        let other = Provider::new();
        for (setup, expected) in [
            (InitOptions { name: Some(" ".to_owned()), ..setup(&provider, &provider) }, "--name"),
            (no_domain, "not a valid mail domain"),
            (setup(&provider, &other), "can't be used with this cluster"),
        ] {
            assert!(run(&setup).unwrap_err().to_string().contains(expected));
            assert!(!setup.directory.exists() && !setup.recovery_key.exists());
        }
    }
}
