//! Redacts secrets and mail addresses from text.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Read as _};

use fairpost_node::config::{Config, credential};
use zeroize::Zeroizing;

use crate::settings;

const MAX_SECRET_FILE_BYTES: u64 = 64 << 10;
/// Shorter words of a secret file are not redacted, because they also occur in ordinary text.
const MIN_SECRET_WORD_LENGTH: usize = 24;
/// The minimum length of base64 text that is treated as a line of a PEM block wherever it occurs. Such lines have 64
/// characters, except for the last.
const MIN_PEM_LINE_LENGTH: usize = 40;
const PEM_BEGIN: &str = "-----BEGIN ";
const PEM_END: &str = "-----END ";

/// The secrets to redact from text.
#[derive(Default)]
pub(crate) struct RedactionRules {
    secrets: Vec<Zeroizing<String>>,
    /// Files with secrets that can't be read, and why.
    pub(super) read_errors: Vec<String>,
}

impl RedactionRules {
    /// Collects the secrets of these nodes from their files.
    pub(crate) fn of<'c>(configs: impl IntoIterator<Item = &'c Config>) -> Self {
        let mut secrets = Vec::new();
        let mut read_errors = Vec::new();
        for config in configs {
            let files = [&config.identity, &config.tls, &config.share];
            for path in files.into_iter().chain(&config.passphrase) {
                let mut bytes = Zeroizing::new(Vec::new());
                let read = File::open(path)
                    .and_then(|file| file.take(MAX_SECRET_FILE_BYTES).read_to_end(&mut bytes));
                if let Err(error) = read {
                    // A missing file has no secret: there is no key share before the ceremony. But a systemd credential
                    // that seems missing may exist where this command cannot see it.
                    if error.kind() != io::ErrorKind::NotFound || credential::is(path) {
                        read_errors.push(format!("{}: {error}", path.display()));
                    }
                    continue;
                }
                let text = fairpost_proto::armor::secret_text(&bytes);
                let is_separator = |char: char| char.is_whitespace() || char == '"' || char == '\'';
                let words = text.split(is_separator).filter(|word| word.len() >= MIN_SECRET_WORD_LENGTH);
                secrets.extend(words.map(|word| Zeroizing::new(word.to_owned())));
                if Some(path) == config.passphrase.as_ref() {
                    secrets.push(Zeroizing::new(text.trim().to_owned()));
                }
            }
            // The node's name and the cluster's ID occur in the secret files, but are public.
            let cluster = settings::read_trust(&config.trust).map(|trust| trust.cluster().to_string());
            let public = [config.name.clone(), cluster.unwrap_or_default()];
            secrets.retain(|secret| !public.contains(secret) && !secret.is_empty());
        }
        // A secret may contain a shorter one, and would no longer match once that is replaced.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        Self { secrets, read_errors }
    }

    /// Returns the text with secrets, PEM blocks and mail addresses replaced.
    pub(crate) fn redact(&self, text: &str) -> String {
        let mut redacted = text.to_owned();
        for secret in &self.secrets {
            if redacted.contains(secret.as_str()) {
                redacted = redacted.replace(secret.as_str(), "[secret]");
            }
        }
        let has_pem = redacted.contains(PEM_BEGIN) || redacted.contains(PEM_END);
        let mut lines = Vec::new();
        let input_lines: Vec<&str> = redacted.split('\n').collect();
        let mut rest = input_lines.as_slice();
        let mut follows_key = false;
        while let Some((line, after)) = rest.split_first() {
            rest = after;
            if let Some(length) = pem_label(line).and_then(|label| pem_block_length(label, after)) {
                lines.push("[PEM block]".to_owned());
                (rest, follows_key) = (after.get(length..).unwrap_or_default(), false);
                continue;
            }
            // An error message may quote a BEGIN line, so the text after an unterminated one stays, unless it may be
            // key material.
            let redacted_line = if has_pem { without_keys(line, follows_key) } else { (*line).to_owned() };
            follows_key = line.contains(PEM_BEGIN) || redacted_line != *line;
            lines.push(without_addresses(&redacted_line));
        }
        lines.join("\n")
    }
}

/// The label of the PEM block that this line opens, if it ends with a BEGIN marker.
fn pem_label(line: &str) -> Option<&str> {
    let (_, after_marker) = line.rsplit_once(PEM_BEGIN)?;
    after_marker
        .split_once("-----")
        .filter(|(_, trailing)| trailing.trim().is_empty())
        .map(|(label, _)| label)
}

/// How many of `lines` make up the rest of the PEM block with this label; `None` if it is not terminated. In a log,
/// each line may have a prefix.
fn pem_block_length(label: &str, lines: &[&str]) -> Option<usize> {
    let ends_in_base64 =
        |line: &str| line.split_whitespace().next_back().is_none_or(|word| word.chars().all(is_base64));
    let body_lines = lines.iter().take_while(|line| ends_in_base64(line) || is_pem_header(line)).count();
    let is_terminated = lines.get(body_lines)?.contains(&format!("{PEM_END}{label}-----"));
    is_terminated.then_some(body_lines + 1)
}

/// Whether the line is a header of an encrypted key's PEM block (RFC 1421).
fn is_pem_header(line: &str) -> bool {
    line.contains("Proc-Type: ") || line.contains("DEK-Info: ")
}

const fn is_base64(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '+' | '/' | '=')
}

/// Replaces every word in the line that may be part of a key, whatever a log has put around it. `follows_key` says that
/// the previous line was part of a key, or began a PEM block.
fn without_keys(line: &str, follows_key: bool) -> String {
    let mut redacted = String::with_capacity(line.len());
    let mut rest = line;
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.find(|char: char| !is_base64(char)).unwrap_or(rest.len()));
        // IDs and paths can be as long as a PEM line, but rarely have a capital letter. A key's last line may be short,
        // but is alone on its line.
        let is_long_base64 =
            word.len() >= MIN_PEM_LINE_LENGTH && word.contains(|char: char| char.is_ascii_uppercase());
        let is_key_material = is_long_base64 || follows_key && !word.is_empty() && word == line.trim();
        redacted.push_str(if is_key_material { "[secret]" } else { word });
        // Skip a JSON escape such as `\n` whole, so that its letter does not join the next word.
        let width = if after.starts_with('\\') { 2 } else { 1 };
        let mut chars = after.chars();
        redacted.extend(chars.by_ref().take(width));
        rest = chars.as_str();
    }
    redacted
}

/// The line with every mail address replaced. An address extends from its `@` over all characters that it may contain.
fn without_addresses(line: &str) -> String {
    let is_local_part_char = |char: char| char.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(char);
    let mut redacted = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(at) = rest.find('@') {
        let (before, after) = (rest.get(..at).unwrap_or_default(), rest.get(at + 1..).unwrap_or_default());
        let local_length = before
            .chars()
            .rev()
            .take_while(|char| is_local_part_char(*char))
            .map(char::len_utf8)
            .sum::<usize>();
        let domain_length = after
            .chars()
            .take_while(|char| char.is_alphanumeric() || "-.[]:".contains(*char))
            .map(char::len_utf8)
            .sum::<usize>();
        if local_length == 0 || domain_length == 0 {
            redacted.push_str(before);
            redacted.push('@');
        } else {
            redacted.push_str(before.get(..before.len() - local_length).unwrap_or_default());
            redacted.push_str("[address]");
        }
        rest = after.get(if local_length == 0 { 0 } else { domain_length }..).unwrap_or_default();
    }
    redacted.push_str(rest);
    redacted
}

#[cfg(test)]
mod tests {
    use std::fs;

    use fairpost_fixtures::cluster::trust;
    use fairpost_proto::armor;

    use super::*;
    use crate::doctor;

    #[test]
    fn addresses_and_secrets_are_replaced_wherever_they_stand() {
        let folder = tempfile::tempdir().unwrap();
        let secret = "a".repeat(64);
        fs::write(folder.path().join("share.toml"), format!("share = \"{secret}\"\n")).unwrap();
        fs::write(folder.path().join("passphrase"), "short one\n").unwrap();
        let config = folder.path().join("fairpostd.toml");
        fs::write(&config, "name = 'n1'\nlisten = '127.0.0.1:1'\npassphrase = 'passphrase'\n").unwrap();
        let redaction = RedactionRules::of(&[Config::load(&config).unwrap()]);
        let dirty = format!(
            "n1 from anna@example.org to <o'neil+x@mail.example>, x={secret}y, short one\n\
             -----BEGIN PRIVATE KEY-----\nMC4\n-----END PRIVATE KEY-----\nuser@ @host a@b\n"
        );
        let clean = redaction.redact(&dirty);
        assert_eq!(
            clean,
            "n1 from [address] to <[address]>, x=[secret]y, [secret]\n[PEM block]\nuser@ @host [address]\n"
        );
    }

    #[test]
    fn a_quoted_begin_marker_does_not_hide_later_lines() {
        let finding = |subject: &str, found: String| doctor::Finding {
            check: "trust file",
            subject: subject.into(),
            level: doctor::Severity::Failure,
            found,
            advice: "put the right one to /etc/fairpost/n1/cluster.trust".into(),
        };
        let card = armor::encode(armor::CARD, b"card");
        let errors = ["", &card].map(|text| armor::decode(armor::TRUST, text).unwrap_err().to_string());
        let [missing, wrong_kind] = &errors;
        assert!(
            missing.contains(PEM_BEGIN) && wrong_kind.ends_with("-----BEGIN FAIRPOST CARD-----"),
            "{errors:?}"
        );
        let checks = vec![
            finding("n1", missing.clone()),
            finding("n2", wrong_kind.clone()),
            finding("n3", "none".into()),
        ];
        let report = doctor::Report { version: 1, worst: doctor::Severity::Failure, checks };
        let json = serde_json::to_string_pretty(&report).unwrap();
        assert_eq!(RedactionRules::default().redact(&json), json);
        let log = format!("12:00:01 ERROR {wrong_kind}\n12:00:02 INFO ready\n12:00:03 INFO stopped\n");
        assert_eq!(RedactionRules::default().redact(&log), log);
    }

    #[test]
    fn a_key_that_is_cut_off_is_replaced_too() {
        let (line, end) = ("Xx+/".repeat(16), "-----END PRIVATE KEY-----");
        let begin = "-----BEGIN PRIVATE KEY-----";
        let redact = |text: &str| RedactionRules::default().redact(text);
        assert_eq!(redact(&format!("{begin}\n{line}\nxxxx")), format!("{begin}\n[secret]\n[secret]"));
        let header = "Proc-Type: 4,ENCRYPTED\n\n";
        assert_eq!(
            redact(&format!("{begin}\n{header}{line}\n12:00 INFO ready")),
            format!("{begin}\n{header}[secret]\n12:00 INFO ready")
        );
        // In a log, each line of the key may have a prefix. In JSON, the key is a single line.
        let log =
            format!("12:00 n1: {begin}\n12:00 n1: {line}\n12:00 n1: xx==\n12:00 n1: {end}\n12:00 n1: ready");
        assert_eq!(redact(&log), "[PEM block]\n12:00 n1: ready");
        let json =
            serde_json::json!({ "said": format!("{begin}\n{line}\n{end}\n"), "then": "more" }).to_string();
        assert_eq!(redact(&json), json.replace(&line, "[secret]"));
        // If each line has a suffix, only the key's characters are redacted. Other programs' lines in between stay.
        let wrappers: [fn(&str) -> String; 4] = [
            |line| serde_json::json!({ "log": format!("{line}\n"), "stream": "stderr" }).to_string(),
            |line| format!("{line}\u{1b}[0m"),
            |line| format!("time=1 msg=\"{line}\""),
            |line| format!("  - '{line}',"),
        ];
        let other_line =
            format!("exchange {} is in /var/lib/private/fairpost/cluster/data/ledger", "7f".repeat(32));
        for wrap in wrappers {
            let interleaved =
                [wrap(begin), other_line.clone(), wrap(&line), wrap(end), other_line.clone()].join("\n");
            assert_eq!(redact(&interleaved), interleaved.replace(&line, "[secret]"));
        }
        // A bundle takes a log's tail, which may begin within a key.
        assert_eq!(
            redact(&format!("{line}\nxx==\n{end}\nready")),
            format!("[secret]\n[secret]\n{end}\nready")
        );
    }

    #[test]
    fn the_cluster_id_in_a_share_file_is_not_redacted() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let trust = trust("demo");
        let (cluster, secret) = (trust.cluster().to_string(), "a".repeat(64));
        write("cluster.trust", &armor::encode(armor::TRUST, &trust.to_bytes()));
        write("share.toml", &format!("cluster = \"{cluster}\"\nshare = \"{secret}\"\n"));
        write("fairpostd.toml", "name = 'n1'\nlisten = '127.0.0.1:1'\ntrust = 'cluster.trust'\n");
        let redaction = RedactionRules::of(&[Config::load(&folder.path().join("fairpostd.toml")).unwrap()]);
        assert_eq!(redaction.redact(&format!("{cluster} {secret}")), format!("{cluster} [secret]"));
    }

    #[test]
    fn a_secret_that_contains_another_is_redacted_completely() {
        let folder = tempfile::tempdir().unwrap();
        let passphrase = format!("before {} after", "a".repeat(MIN_SECRET_WORD_LENGTH));
        fs::write(folder.path().join("passphrase"), &passphrase).unwrap();
        let config = folder.path().join("fairpostd.toml");
        fs::write(&config, "name = 'n1'\nlisten = '127.0.0.1:1'\npassphrase = 'passphrase'\n").unwrap();
        assert_eq!(RedactionRules::of(&[Config::load(&config).unwrap()]).redact(&passphrase), "[secret]");
    }
}
