//! Reads a PostgreSQL URL as sqlx does, to tell operators where that differs from libpq.

use std::collections::BTreeMap;
use std::net::IpAddr;

use url::Url;

/// The parameters that decide about TLS: libpq's name and sqlx's aliases, and the variable with the default.
const TLS_PARAMETERS: [(&[&str], &str); 5] = [
    (&["host", "hostaddr"], "PGHOST"),
    (&["sslmode", "ssl-mode"], "PGSSLMODE"),
    (&["sslrootcert", "ssl-root-cert", "ssl-ca"], "PGSSLROOTCERT"),
    (&["sslcert", "ssl-cert"], "PGSSLCERT"),
    (&["sslkey", "ssl-key"], "PGSSLKEY"),
];
const OTHER_PARAMETERS: [&str; 7] =
    ["statement-cache-capacity", "port", "dbname", "user", "password", "application_name", "options"];
const VERIFY_ADVICE: &str =
    "set sslmode=verify-full and sslrootcert in `database`: see docs/gateway/setup.md";

pub(crate) struct PostgresUrl {
    tls: BTreeMap<&'static str, String>,
    ignored_parameters: Vec<String>,
}

impl PostgresUrl {
    /// `None` for SQLite, and for what is no URL.
    pub(crate) fn parse(address: &str) -> Option<Self> {
        let url = Url::parse(address).ok().filter(|url| url.scheme().starts_with("postgres"))?;
        let defaults = TLS_PARAMETERS
            .iter()
            .filter_map(|(names, variable)| Some((*names.first()?, std::env::var(variable).ok()?)));
        let mut parsed = Self { tls: defaults.collect(), ignored_parameters: Vec::new() };
        let host = url.host_str().map(|host| percent_encoding::percent_decode_str(host).decode_utf8_lossy());
        parsed.tls.extend(host.map(|host| ("host", host.into_owned())));
        for (key, value) in url.query_pairs() {
            match TLS_PARAMETERS
                .iter()
                .find(|(names, _)| names.contains(&&*key))
                .and_then(|(names, _)| names.first())
            {
                Some(name) => _ = parsed.tls.insert(name, value.into_owned()),
                None if OTHER_PARAMETERS.contains(&&*key) || key.starts_with("options[") => {}
                None => parsed.ignored_parameters.push(key.into_owned()),
            }
        }
        Some(parsed)
    }

    fn ssl_mode(&self) -> String {
        self.tls.get("sslmode").map_or("prefer", String::as_str).to_ascii_lowercase()
    }

    fn is_socket(&self) -> bool {
        self.tls.get("host").is_none_or(|host| host.starts_with('/'))
    }

    /// Warnings about settings that are less safe than they seem, each with advice. No password is quoted.
    pub(crate) fn warnings(&self) -> Vec<(String, &'static str)> {
        let host = self.tls.get("host").map_or("", |host| host.trim_matches(['[', ']']));
        let is_local = self.is_socket()
            || host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let mode = self.ssl_mode();
        let problem = match mode.as_str() {
            "verify-full" => None,
            "verify-ca" => Some("is not supported, and checks the host name too"),
            _ if self.tls.contains_key("sslrootcert") => {
                Some("ignores sslrootcert, so the server is not authenticated")
            }
            _ => (!is_local).then_some("does not authenticate the remote server"),
        };
        let ignored = self.ignored_parameters.iter().map(|name| {
            (format!("the URL's parameter {name:?} is ignored"), "correct its spelling, or remove it")
        });
        problem
            .map(|problem| (format!("sslmode={mode} {problem}"), VERIFY_ADVICE))
            .into_iter()
            .chain(ignored)
            .collect()
    }

    /// After this failure to connect, names a file without which no retry can succeed.
    pub(super) fn unreadable_file(&self, failure: &sqlx::Error) -> Option<String> {
        let mode = self.ssl_mode();
        ["sslrootcert", "sslcert", "sslkey"].into_iter().find_map(|name| {
            let path = self.tls.get(name).filter(|value| !value.contains("-----BEGIN"))?;
            let error = std::fs::read(path).err()?;
            let is_cause = matches!(failure, sqlx::Error::Io(cause) if cause.kind() == error.kind());
            let is_needed =
                mode.starts_with("verify") || name != "sslrootcert" && is_cause && !self.is_socket();
            let advice = if path == "system" { "; leave it out to use the system's CAs" } else { "" };
            is_needed.then(|| format!("database: the file {path:?} of {name} can't be read: {error}{advice}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::Database;

    #[test]
    fn unauthenticated_servers_and_ignored_parameters_are_named() {
        for (url, expected) in [
            ("db.example.org/g?sslmode=verify-full&sslrootcert=ca.crt&options[a]=b&port=1", &[][..]),
            ("[::1]/g", &[]),
            ("%2Frun%2Fpostgresql/g", &[]),
            ("localhost/g?hostaddr=192.0.2.1", &["does not authenticate"]),
            ("localhost/g?sslmode=require&sslrootcert=ca.crt", &["ignores sslrootcert"]),
            ("192.0.2.1/g?ssl-mode=verify-ca", &["not supported"]),
            ("db.example.org/g?sslmod=verify-full", &["sslmode=prefer", "\"sslmod\""]),
            ("localhost/g?channel_binding=require&passwd=secret", &["channel_binding", "passwd"]),
        ] {
            let warnings = PostgresUrl::parse(&format!("postgres://user:secret@{url}")).unwrap().warnings();
            assert_eq!(warnings.len(), expected.len(), "{url}");
            for ((found, _), words) in warnings.iter().zip(expected) {
                assert!(found.contains(words) && !found.contains("secret"), "{found}");
            }
        }
    }

    #[tokio::test]
    async fn startup_fails_only_for_a_required_certificate_file() {
        let directory = tempfile::tempdir().unwrap();
        for (mode, is_needed) in [("verify-full", true), ("require", false)] {
            let url = format!(
                "postgres:///g?host={}&sslmode={mode}&sslrootcert=system",
                directory.path().display()
            );
            let error = Database::open(&url).await.err().unwrap();
            assert_eq!(
                [error.to_string().contains("\"system\""), !Database::is_outage(&error)],
                [is_needed; 2]
            );
        }
    }
}
