//! Reads a PostgreSQL URL as sqlx does, to have a remote server verified, and to tell operators where sqlx differs from
//! libpq.

use std::collections::BTreeMap;
use std::net::IpAddr;

use url::Url;

/// The parameters that decide about TLS: libpq's name and sqlx's aliases, and the variable with the default.
const TLS_PARAMETERS: [(&[&str], &str); 6] = [
    (&["hostaddr"], "PGHOSTADDR"),
    (&["host"], "PGHOST"),
    (&["sslmode", "ssl-mode"], "PGSSLMODE"),
    (&["sslrootcert", "ssl-root-cert", "ssl-ca"], "PGSSLROOTCERT"),
    (&["sslcert", "ssl-cert"], "PGSSLCERT"),
    (&["sslkey", "ssl-key"], "PGSSLKEY"),
];
const OTHER_PARAMETERS: [&str; 7] =
    ["statement-cache-capacity", "port", "dbname", "user", "password", "application_name", "options"];
/// The modes that accept a connection without TLS, and so turn the verification off if the URL names them.
const UNVERIFIED_MODES: [&str; 3] = ["disable", "allow", "prefer"];
const VERIFY_ADVICE: &str =
    "set sslmode=verify-full and sslrootcert in `database`: see docs/gateway/high-availability.md";

pub(crate) struct PostgresUrl {
    url: Url,
    tls: BTreeMap<&'static str, String>,
    ignored_parameters: Vec<String>,
}

impl PostgresUrl {
    /// `None` for SQLite, and for what is no URL. A remote server gets `sslmode=verify-full`, unless the URL itself has
    /// one of the [`UNVERIFIED_MODES`].
    pub(crate) fn parse(address: &str) -> Option<Self> {
        let url = Url::parse(address).ok().filter(|url| url.scheme().starts_with("postgres"))?;
        let (mut tls, mut ignored_parameters) = (BTreeMap::new(), Vec::new());
        let host = url.host_str().map(|host| percent_encoding::percent_decode_str(host).decode_utf8_lossy());
        tls.extend(host.map(|host| ("host", host.into_owned())));
        for (key, value) in url.query_pairs() {
            match TLS_PARAMETERS
                .iter()
                .find(|(names, _)| names.contains(&&*key))
                .and_then(|(names, _)| names.first())
            {
                Some(name) => _ = tls.insert(*name, value.into_owned()),
                None if OTHER_PARAMETERS.contains(&&*key) || key.starts_with("options[") => {}
                None => ignored_parameters.push(key.into_owned()),
            }
        }
        let is_unverified = tls
            .get("sslmode")
            .is_some_and(|mode| UNVERIFIED_MODES.contains(&mode.to_ascii_lowercase().as_str()));
        for (names, variable) in TLS_PARAMETERS {
            if let (Some(name), Ok(value)) = (names.first(), std::env::var(variable)) {
                tls.entry(*name).or_insert(value);
            }
        }
        let mut parsed = Self { url, tls, ignored_parameters };
        if !is_unverified && !parsed.is_local() {
            // The last value of a parameter counts.
            parsed.url.query_pairs_mut().append_pair("sslmode", "verify-full");
            parsed.tls.insert("sslmode", "verify-full".to_owned());
        }
        Some(parsed)
    }

    /// The URL to connect to.
    pub(super) fn as_str(&self) -> &str {
        self.url.as_str()
    }

    fn ssl_mode(&self) -> String {
        self.tls.get("sslmode").map_or("prefer", String::as_str).to_ascii_lowercase()
    }

    /// Where the connection goes. With `hostaddr`, the host is only the name that the certificate must have.
    fn destination(&self) -> Option<&String> {
        // sqlx ignores a PGHOSTADDR that is not an address.
        self.tls
            .get("hostaddr")
            .filter(|address| address.parse::<IpAddr>().is_ok())
            .or_else(|| self.tls.get("host"))
    }

    fn is_socket(&self) -> bool {
        self.destination().is_none_or(|host| host.starts_with('/'))
    }

    fn is_local(&self) -> bool {
        let host = self.destination().map_or("", |host| host.trim_matches(['[', ']']));
        self.is_socket()
            || host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Warnings about settings that are less safe than they seem, each with advice. No password is quoted.
    pub(crate) fn warnings(&self) -> Vec<(String, &'static str)> {
        let mode = self.ssl_mode();
        let problem = match mode.as_str() {
            "verify-full" | "verify-ca" => None,
            _ if self.tls.contains_key("sslrootcert") => {
                Some("ignores sslrootcert, so the server is not authenticated")
            }
            "disable" => None,
            _ => (!self.is_local()).then_some("does not authenticate the remote server"),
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

    /// After this failure to connect, names the TLS setting without which no retry can succeed.
    pub(super) fn tls_problem(&self, failure: &sqlx::Error) -> Option<String> {
        let is_unverified = match failure {
            // A rejected certificate is invalid data.
            sqlx::Error::Io(cause) => cause.kind() == std::io::ErrorKind::InvalidData,
            other => matches!(other, sqlx::Error::Tls(_)),
        };
        self.unreadable_file(failure).or_else(|| {
            (is_unverified && self.ssl_mode() == "verify-full").then(|| {
                format!(
                    "database: the PostgreSQL server can't be verified ({failure}). Its certificate must name the \
                     URL's host. For a private CA, add sslrootcert=FILE to the URL. On a network that you trust, \
                     sslmode=prefer turns the verification off"
                )
            })
        })
    }

    fn unreadable_file(&self, failure: &sqlx::Error) -> Option<String> {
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
            ("localhost/g?hostaddr=192.0.2.1&sslmode=prefer", &["does not authenticate"]),
            ("db.example.org/g?sslmode=disable", &[]),
            ("localhost/g?sslmode=require&sslrootcert=ca.crt", &["ignores sslrootcert"]),
            ("localhost/g?ssl-mode=verify-ca", &[]),
            ("db.example.org/g?sslmod=verify-full", &["\"sslmod\""]),
            ("localhost/g?channel_binding=require&passwd=secret", &["channel_binding", "passwd"]),
        ] {
            let warnings = PostgresUrl::parse(&format!("postgres://user:secret@{url}")).unwrap().warnings();
            assert_eq!(warnings.len(), expected.len(), "{url}");
            for ((found, _), words) in warnings.iter().zip(expected) {
                assert!(found.contains(words) && !found.contains("secret"), "{found}");
            }
        }
    }

    #[test]
    fn a_remote_server_is_verified_unless_the_url_turns_that_off() {
        for (url, expected) in [
            ("db.example.org/g", "VerifyFull"),
            ("db.example.org/g?sslmode=require", "VerifyFull"),
            ("db.example.org/g?sslmode=disable&ssl-mode=REQUIRE#x", "VerifyFull"),
            ("db.example.org/g?sslmod=disable", "VerifyFull"),
            ("db.example.org/g?sslmode=verify-ca", "VerifyFull"),
            ("[2001:db8::1]/g", "VerifyFull"),
            ("localhost/g?hostaddr=192.0.2.1", "VerifyFull"),
            ("db.example.org/g?hostaddr=192.0.2.1&host=localhost", "VerifyFull"),
            ("db.example.org/g?sslmode=Disable", "Disable"),
            ("db.example.org/g?sslmode=prefer", "Prefer"),
            ("127.0.0.1/g", "Prefer"),
            ("localhost/g?sslmode=require", "Require"),
            ("%2Frun%2Fpostgresql/g", "Prefer"),
        ] {
            let parsed = PostgresUrl::parse(&format!("postgresql://user:secret@{url}")).unwrap();
            let options: sqlx::postgres::PgConnectOptions = parsed.as_str().parse().unwrap();
            assert_eq!(format!("{:?}", options.get_ssl_mode()), expected, "{url}");
        }
    }

    #[test]
    fn a_name_in_hostaddr_makes_no_server_local() {
        assert!(!PostgresUrl::parse("postgres://db.example.org/g?hostaddr=localhost").unwrap().is_local());
    }

    #[tokio::test]
    #[ignore = "system, ci: needs PostgreSQL and the openssl command"]
    async fn a_remote_server_needs_a_certificate_from_a_known_ca() {
        let (server, port, ca) = crate::testing::postgres::Server::start_with_tls();
        // This address reaches the local server, but is not a loopback address.
        let open = async |query: &str| {
            Database::open(&format!("postgres://gateway@0.0.0.0:{port}/postgres{query}")).await
        };
        for query in ["", "?sslmode=require"] {
            let error = open(query).await.err().expect("an unknown CA is refused");
            assert!(
                error.to_string().contains("sslrootcert=FILE") && !Database::is_outage(&error),
                "{error:#}"
            );
        }
        let ca = ca.display();
        for query in [
            format!("?sslrootcert={ca}"),
            format!("?sslmode=verify-full&sslrootcert={ca}"),
            "?sslmode=prefer".to_owned(),
            "?sslmode=disable".to_owned(),
        ] {
            open(&query).await.unwrap().ping().await.unwrap();
        }
        drop(server);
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
