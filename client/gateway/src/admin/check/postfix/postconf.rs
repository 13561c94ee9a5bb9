//! Reads Postfix's configuration and lookup tables with its own tools, so that defaults and syntax are Postfix's.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

/// Postfix's configuration, as `postconf` reports it.
#[derive(Debug, Default)]
pub(in crate::admin::check) struct Postfix {
    /// The configuration directory, unless it is the default one.
    directory: Option<PathBuf>,
    /// `main.cf`, with defaults.
    main: BTreeMap<String, String>,
    /// `master.cf`'s services, by `name/type`: which program serves each.
    pub(super) services: BTreeMap<String, String>,
    /// What `master.cf` sets for a service alone, by `name/type/parameter`.
    own: BTreeMap<String, String>,
    /// Settings in `main.cf` that a later line overrides.
    pub(super) lost: BTreeSet<(String, String)>,
}

impl Postfix {
    pub(in crate::admin::check) async fn read(folder: Option<&Path>) -> std::io::Result<Self> {
        let (main, warnings) = postconf(folder, "-x").await?;
        let ((services, _), (own, _)) = (postconf(folder, "-M").await?, postconf(folder, "-Px").await?);
        Ok(Self { directory: folder.map(Path::to_owned), ..Self::parse(&main, &warnings, &services, &own) })
    }

    fn parse(main: &str, warnings: &str, services: &str, own: &str) -> Self {
        let values = |text: &str| {
            let lines = text.lines().filter_map(|line| line.split_once('='));
            lines.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
        };
        let services = services.lines().filter_map(|line| {
            let words: Vec<&str> = line.split_whitespace().collect();
            Some((format!("{}/{}", words.first()?, words.get(1)?), (*words.get(7)?).to_owned()))
        });
        let main: BTreeMap<String, String> = values(main);
        let lost = warnings.lines().filter_map(|line| {
            let (name, value) = line.split_once("overriding earlier entry: ")?.1.split_once('=')?;
            Some((name.trim().to_owned(), value.trim().to_owned()))
        });
        let lost = lost.filter(|(name, value)| main.get(name) != Some(value)).collect();
        Self { directory: None, main, services: services.collect(), own: values(own), lost }
    }

    /// The effective value of a parameter for a service.
    pub(in crate::admin::check) fn value(&self, service: &str, parameter: &str) -> &str {
        let own = self.own.get(&format!("{service}/{parameter}"));
        own.or_else(|| self.main.get(parameter)).map_or("", String::as_str)
    }

    pub(super) fn sets(&self, service: &str, parameter: &str) -> bool {
        self.own.contains_key(&format!("{service}/{parameter}"))
    }

    /// Whether any content filter or default route is this transport.
    pub(super) fn names_transport(&self, transport: &str) -> bool {
        let mut settings = self.main.iter().chain(&self.own);
        settings.any(|(name, value)| {
            (name.ends_with("content_filter") || name.ends_with("_transport"))
                && value.split(':').next() == Some(transport)
        })
    }

    /// Whether `receive_override_options` of a service has this option.
    pub(in crate::admin::check) fn overrides(&self, service: &str, option: &str) -> bool {
        list(self.value(service, "receive_override_options"))
            .iter()
            .any(|set| set.eq_ignore_ascii_case(option))
    }

    /// The value of `key` in one lookup table.
    pub(super) async fn query(
        &self,
        table: &str,
        key: &str,
        limit: Duration,
    ) -> std::io::Result<Option<String>> {
        // Only Postfix's own processes reach the proxymap service.
        let table = table.strip_prefix("proxy:").unwrap_or(table);
        let mut command = tool("postmap", self.directory.as_deref());
        let output = timeout(limit, command.args(["-q", key, "--", table]).output()).await??;
        if output.status.success() {
            return Ok(Some(String::from_utf8_lossy(&output.stdout).trim().to_owned()));
        }
        // It exits with 1 both for a missing key and for an error. A table's name may hold a password, so only its
        // type is reported.
        if String::from_utf8_lossy(&output.stderr).contains("fatal:") {
            let kind = table.split(':').next().unwrap_or_default();
            return Err(std::io::Error::other(format!("postmap cannot read a table of type {kind}")));
        }
        Ok(None)
    }
}

/// The items of a list parameter. Commas and spaces separate them, except within braces.
pub(in crate::admin::check) fn list(value: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let items = value.split(|c: char| {
        match c {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && (c == ',' || c.is_whitespace())
    });
    items.filter(|item| !item.is_empty()).collect()
}

fn tool(program: &str, directory: Option<&Path>) -> Command {
    let mut command = Command::new(program);
    if let Some(directory) = directory {
        command.arg("-c").arg(directory);
    }
    command.kill_on_drop(true);
    command
}

/// What `postconf` says, and what it warns of.
async fn postconf(folder: Option<&Path>, flag: &str) -> std::io::Result<(String, String)> {
    let output = tool("postconf", folder).arg(flag).output().await?;
    if !output.status.success() {
        return Err(std::io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    let [said, warnings] =
        [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    Ok((said, warnings))
}
