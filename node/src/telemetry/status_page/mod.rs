//! The status page: one self-contained document, so that it works when nothing else does.
//!
//! # Guarantees
//!
//! All text from users or other servers is escaped ([`html::EscapedText`]; test
//! `a_hostile_members_text_is_escaped`). The Content Security Policy allows only the page's own style and script,
//! by digest ([`StatusPage::policy`]). Without JavaScript the page is complete and reloads periodically; with it, it
//! updates in place.

mod html;
mod members;
mod sections;

use std::fmt::{self, Display, Formatter};
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_proto::ids::Timestamp;
use sha2::{Digest as _, Sha256};

use self::html::EscapedText;
use super::cluster_health::{ClusterHealth, Report};
use super::mail_outcome_counts::RecentMailOutcomes;
use crate::telemetry::health::ReadinessCheck;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("script.js");
/// How often a browser without JavaScript reloads the page, in seconds.
const RELOAD_SECONDS: u32 = 10;

pub(super) struct StatusPage<'a> {
    /// The name of the node that serves it.
    pub(super) node: &'a str,
    /// Whether it is starting, in its ceremony, running or stopping.
    pub(super) stage: &'static str,
    pub(super) not_ready: Option<&'a str>,
    pub(super) checks: &'a [ReadinessCheck],
    pub(super) report: Option<&'a Report>,
    pub(super) recent: Option<&'a RecentMailOutcomes>,
    pub(super) log_size: Option<u64>,
    /// How many mails this server has helped to decide in direct rounds; `None` if the cluster has no such rounds.
    pub(super) direct_verdicts: Option<u64>,
    pub(super) uptime: Duration,
    pub(super) generated_at: Timestamp,
}

impl StatusPage<'_> {
    /// The Content Security Policy. It allows only the page's own style and script, and requests to this listener.
    pub(super) fn policy() -> &'static str {
        static POLICY: LazyLock<String> = LazyLock::new(|| {
            let digest = |text: &str| STANDARD.encode(Sha256::digest(text.as_bytes()));
            format!(
                "default-src 'none'; style-src 'sha256-{}'; script-src 'sha256-{}'; connect-src 'self'; img-src data:; \
                 base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
                digest(STYLE),
                digest(SCRIPT)
            )
        });
        &POLICY
    }

    /// The label and the severity of the cluster's state.
    fn state(&self) -> (&'static str, Severity) {
        match (self.report.map(|report| report.state), self.stage) {
            (Some(ClusterHealth::Fine), _) => ("Fine", Severity::Good),
            (Some(ClusterHealth::Degraded), _) => ("Degraded", Severity::Warning),
            (Some(ClusterHealth::NoQuorum), _) => ("No quorum", Severity::Bad),
            (Some(ClusterHealth::Unreached), _) => ("Nobody answers", Severity::Bad),
            (None, "ceremony") => ("Waiting for its key", Severity::Waiting),
            (None, "stopping") => ("Stopping", Severity::Waiting),
            (None, _) => ("Starting", Severity::Waiting),
        }
    }

    fn title(&self) -> &str {
        self.report.and_then(|report| report.name.as_deref()).unwrap_or("Fairpost")
    }
}

/// Each severity has its own colour and shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Severity {
    Good,
    Warning,
    Bad,
    Waiting,
}

impl Severity {
    const fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
            Self::Waiting => "waiting",
        }
    }

    /// The icon's SVG shapes, 24 by 24, in the colour of the surrounding text.
    const fn drawing(self) -> &'static str {
        match self {
            Self::Good => {
                "<circle cx='12' cy='12' r='11' fill='currentColor'/>\
                 <path d='M7 12.5l3.5 3.5L17 9' fill='none' stroke='#fff' stroke-width='2.4'/>"
            }
            Self::Warning => {
                "<path d='M12 1.5 23.5 22H.5z' fill='currentColor'/>\
                 <path d='M12 9v6.5M12 18v1.8' stroke='#fff' stroke-width='2.4'/>"
            }
            Self::Bad => {
                "<path d='M7.4 1h9.2L23 7.4v9.2L16.6 23H7.4L1 16.6V7.4z' fill='currentColor'/>\
                 <path d='M8 8l8 8M16 8l-8 8' stroke='#fff' stroke-width='2.4'/>"
            }
            Self::Waiting => {
                "<circle cx='12' cy='12' r='10' fill='none' stroke='currentColor' stroke-width='2.4'/>\
                 <path d='M12 6.5V12l3.5 2.5' fill='none' stroke='currentColor' stroke-width='2.4'/>"
            }
        }
    }

    /// The URL-encoded colour of the favicon, which has no surrounding text to inherit one from.
    const fn colour(self) -> &'static str {
        match self {
            Self::Good => "%2323774b",
            Self::Warning => "%23b26a00",
            Self::Bad => "%23b3261e",
            Self::Waiting => "%235b6b75",
        }
    }
}

/// A severity's icon, which is hidden from screen readers.
struct Icon(Severity);

impl Display for Icon {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (class, drawing) = (self.0.class(), self.0.drawing());
        write!(f, "<svg class=\"icon {class}\" viewBox=\"0 0 24 24\" aria-hidden=\"true\">{drawing}</svg>")
    }
}

impl Display for StatusPage<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (state, severity) = self.state();
        let (title, node) = (EscapedText(self.title()), EscapedText(self.node));
        writeln!(
            f,
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta name=\"color-scheme\" content=\"light dark\">\n\
             <title>{state} · {title} · {node}</title>\n\
             <link rel=\"icon\" href=\"data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 24 24' \
             color='{}'>{}</svg>\">\n\
             <noscript><meta http-equiv=\"refresh\" content=\"{RELOAD_SECONDS}\"></noscript>\n\
             <style>{STYLE}</style>\n</head>\n<body>\n\
             <p id=\"stale\" role=\"alert\" hidden>This server does not answer. This page shows its last known \
             state.</p>\n\
             <div id=\"page\" class=\"{}\">",
            severity.colour(),
            severity.drawing().replace('#', "%23"),
            severity.class(),
        )?;
        writeln!(
            f,
            "<header><p class=\"brand\">Fairpost</p><h1>{title}</h1><p class=\"seen\">as <strong>{node}</strong> sees it{}</p>\
             </header>\n<main>",
            sections::CurrentEpochSection(self.report),
        )?;
        write!(f, "{}", sections::Summary(self))?;
        if let Some(report) = self.report {
            write!(
                f,
                "{}{}",
                sections::Alarms(&report.alarm_details),
                members::MemberTable { report, own_name: self.node }
            )?;
        }
        writeln!(
            f,
            "<div class=\"pair\">{}{}</div>\n</main>",
            sections::MailOutcomesSection(self),
            sections::ThisServerSection(self)
        )?;
        writeln!(f, "{}</div>\n<script>{SCRIPT}</script>\n</body>\n</html>", sections::Footer(self))
    }
}

#[cfg(test)]
mod tests;
