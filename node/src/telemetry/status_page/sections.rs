//! The sections of the status page, except for the table of members.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use super::html::{DateElement, EscapedText, FormattedNumber, HumanDuration};
use super::{Icon, StatusPage};
use crate::telemetry::cluster_health::{self, Alarm, ClusterHealth, Report};
use crate::telemetry::mail_outcome_counts::{RecentMailOutcomes, VERDICT_KINDS};

pub(super) struct CurrentEpochSection<'a>(pub(super) Option<&'a Report>);

impl Display for CurrentEpochSection<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(report) = self.0 else { return Ok(()) };
        let short_id = report.cluster.get(..12).unwrap_or(&report.cluster);
        write!(
            f,
            ", epoch {}, cluster <code title=\"{}\">{}…</code>",
            report.epoch,
            EscapedText(&report.cluster),
            EscapedText(short_id)
        )
    }
}

/// The page's summary: the cluster's state, the reason for it, and the key figures.
pub(super) struct Summary<'a>(pub(super) &'a StatusPage<'a>);

impl Display for Summary<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let page = self.0;
        let (state, severity) = page.state();
        // Only the summary has `role="status"`: screen readers should announce no other change.
        writeln!(
            f,
            "<section class=\"summary\" aria-labelledby=\"state\"><div role=\"status\"><h2 id=\"state\" class=\"{}\">{}\
             <span>{state}</span></h2>\n<p>{}</p></div>",
            severity.class(),
            Icon(severity),
            EscapedText(&state_sentence(page))
        )?;
        let Some(report) = page.report else { return f.write_str("</section>\n") };
        write!(f, "{}", MemberBadges(report))?;
        let quorum = &report.quorum;
        f.write_str("<dl class=\"figures\">")?;
        write_key_figure(
            f,
            "Quorum",
            &format!("{} of {}", quorum.quorum, quorum.members),
            "signatures needed to decide a mail",
        )?;
        write_key_figure(f, "Margin", &quorum.margin.max(0).to_string(), &report.margin_in_words())?;
        write_key_figure(f, "Leader", report.leader.as_deref().unwrap_or("none"), leader_caption(report))?;
        let waiting = report.nodes.iter().filter_map(|node| node.uncertified).max().unwrap_or(0);
        write_key_figure(
            f,
            "Undecided",
            &FormattedNumber(waiting).to_string(),
            "mails waiting for signatures",
        )?;
        let oldest = report.oldest_uncertified_seconds.map(|seconds| {
            let seconds = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
            HumanDuration(seconds).to_string()
        });
        let (oldest, caption) = match &oldest {
            Some(oldest) => (oldest.as_str(), "longest wait for signatures"),
            // Without a working log, a request is recorded nowhere while it waits.
            None if report.is_without_log
                || matches!(report.state, ClusterHealth::NoQuorum | ClusterHealth::Unreached) =>
            {
                ("unknown", "recipients may be waiting")
            }
            None => ("none", "nothing is waiting"),
        };
        write_key_figure(f, "Oldest open", oldest, caption)?;
        f.write_str("</dl></section>\n")
    }
}

/// The members name their last leader until they have elected another, even if it is down or has no followers left.
fn leader_caption(report: &Report) -> &'static str {
    let leader = report.nodes.iter().find(|node| Some(&node.name) == report.leader.as_ref());
    match (leader, report.state) {
        (None, _) => "no request is being ordered",
        (Some(leader), _) if !leader.reached => "was the leader, and does not answer",
        (_, ClusterHealth::NoQuorum | ClusterHealth::Unreached) => {
            "cannot have a mail decided without a quorum"
        }
        _ if report.is_without_log => "is not ordering requests",
        _ => "orders the requests",
    }
}

fn write_key_figure(f: &mut Formatter<'_>, name: &str, value: &str, caption: &str) -> fmt::Result {
    let (value, caption) = (EscapedText(value), EscapedText(caption));
    write!(f, "<div><dt>{name}</dt><dd><b>{value}</b> <span>{caption}</span></dd></div>")
}

/// The state in a sentence.
fn state_sentence(page: &StatusPage<'_>) -> String {
    let Some(report) = page.report else {
        let reason = page.not_ready.unwrap_or("the server is about to join its cluster");
        return format!("This server is not ready: {reason}.");
    };
    match (report.state, report.leader.is_some(), report.alarms.len()) {
        (ClusterHealth::Fine, ..) => "Every member is ready, and there are no alarms.".into(),
        (ClusterHealth::Degraded, ..) if report.is_without_log => {
            "The log has no working leader, so mails are decided slowly, in direct rounds.".into()
        }
        (ClusterHealth::Degraded, ..) if report.is_acknowledged() => {
            "The cluster is deciding mail outcomes, and all alarms are acknowledged.".into()
        }
        (ClusterHealth::Degraded, _, 1) => {
            "The cluster is deciding mail outcomes, but one alarm needs attention.".into()
        }
        (ClusterHealth::Degraded, _, alarms) => {
            format!("The cluster is deciding mail outcomes, but {alarms} alarms need attention.")
        }
        (ClusterHealth::NoQuorum, ..) if report.quorum.usable < report.quorum.quorum => format!(
            "No verdict can be reached now: {} of {} members can sign, but {} are required.",
            report.quorum.usable, report.quorum.members, report.quorum.quorum
        ),
        (ClusterHealth::NoQuorum, false, _) => "No verdict can be reached now: no leader is known.".into(),
        (ClusterHealth::NoQuorum, ..) => {
            "No verdict can be reached now: the leader reaches too few members that can vote.".into()
        }
        (ClusterHealth::Unreached, ..) => "No member answers this server.".into(),
    }
}

/// A badge for each member: it can sign, only replicates, or is unreachable. A sentence below them gives the counts.
struct MemberBadges<'a>(&'a Report);

impl Display for MemberBadges<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("<ul class=\"seats\" aria-hidden=\"true\">")?;
        for node in &self.0.nodes {
            let class = match (node.reached, node.can_sign()) {
                (true, true) => "signs",
                (true, false) => "follows",
                (false, _) => "gone",
            };
            write!(f, "<li class=\"{class}\">{}</li>", EscapedText(&node.name))?;
        }
        let cluster_health::QuorumStatus { members, usable, quorum, .. } = self.0.quorum;
        write!(f, "</ul><p class=\"note\">{usable} of {members} can sign; a verdict requires {quorum}.</p>")?;
        if self.0.quorum.faults == 0 {
            f.write_str("<p class=\"note\">Crash-tolerant only: no compromised server is tolerated.</p>")?;
        }
        Ok(())
    }
}

pub(super) struct Alarms<'a>(pub(super) &'a [Alarm]);

/// Keeps the page readable.
const MAX_LISTED_ALARMS: usize = 32;

impl Display for Alarms<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        f.write_str(
            "<section class=\"alarms\" aria-labelledby=\"alarms\"><h2 id=\"alarms\">Alarms</h2>\n<ul>",
        )?;
        for alarm in self.0.iter().take(MAX_LISTED_ALARMS) {
            write!(f, "<li>{}", EscapedText(&alarm.text))?;
            if let Some(name) = alarm.alarm {
                write!(f, " [{name}]")?;
            }
            if let Some(until) = &alarm.acknowledged_until {
                write!(f, "<small>acknowledged until {}</small>", DateElement(until))?;
            }
            f.write_str("</li>\n")?;
        }
        if let more @ 1.. = self.0.len().saturating_sub(MAX_LISTED_ALARMS) {
            writeln!(f, "<li>and {more} more: see <code>fairpostctl status</code></li>")?;
        }
        f.write_str("</ul></section>\n")
    }
}

pub(super) struct MailOutcomesSection<'a>(pub(super) &'a StatusPage<'a>);

impl Display for MailOutcomesSection<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (Some(recent), Some(size)) = (self.0.recent, self.0.log_size) else { return Ok(()) };
        f.write_str(
            "<section aria-labelledby=\"verdicts\"><h2 id=\"verdicts\">Verdicts</h2>\n<table class=\"small\">\
             <caption>As recorded in this server&#39;s evidence log</caption>\n<thead><tr><th scope=\"col\">Kind</th>\
             <th scope=\"col\" class=\"number\">Last hour</th><th scope=\"col\" class=\"number\">Since \
             start</th></tr></thead>\n\
             <tbody>",
        )?;
        for (index, (_, name)) in VERDICT_KINDS.iter().enumerate() {
            let [hour, since_start] = [&recent.last_hour, &recent.since_start]
                .map(|counts| counts.get(index).copied().unwrap_or_default());
            writeln!(
                f,
                "<tr><th scope=\"row\">{name}</th><td class=\"number\">{}</td><td class=\"number\">{}</td></tr>",
                FormattedNumber(hour),
                FormattedNumber(since_start)
            )?;
        }
        writeln!(
            f,
            "</tbody></table>\n{}<p class=\"note\">{} in the evidence log in total.</p>",
            BarChart(recent),
            FormattedNumber(size)
        )?;
        if let Some(count) = self.0.direct_verdicts.filter(|count| *count > 0).map(FormattedNumber) {
            write!(
                f,
                "<p class=\"note\">{count} more since the start in direct rounds, because the log did not decide them.</p>"
            )?;
        }
        f.write_str("</section>\n")
    }
}

/// The last hour, a bar for each minute.
struct BarChart<'a>(&'a RecentMailOutcomes);

impl Display for BarChart<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let max_per_minute = self.0.minutes.iter().copied().max().unwrap_or(0);
        if max_per_minute == 0 {
            return Ok(());
        }
        let total: u64 = self.0.last_hour.iter().sum();
        write!(
            f,
            "<svg class=\"curve\" viewBox=\"0 0 240 40\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"{} verdicts in the \
             last hour, at most {} in a minute\"><path class=\"axis\" d=\"M0 39.5H240\"/><path d=\"",
            FormattedNumber(total),
            FormattedNumber(max_per_minute)
        )?;
        for (index, count) in self.0.minutes.iter().enumerate().filter(|(_, count)| **count > 0) {
            // The minimum height keeps a single verdict visible in a busy hour.
            let height = (*count as f64 / max_per_minute as f64 * 38.0).max(1.5);
            write!(f, "M{} 39v-{height:.1}h3v{height:.1}z", index * 4)?;
        }
        f.write_str("\"/></svg>\n")
    }
}

/// This node's own readiness checks.
pub(super) struct ThisServerSection<'a>(pub(super) &'a StatusPage<'a>);

impl Display for ThisServerSection<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let page = self.0;
        let ready = if page.not_ready.is_none() { "ready" } else { "not ready" };
        write!(
            f,
            "<section aria-labelledby=\"node\"><h2 id=\"node\">This server</h2>\n<p>{} is {ready}. It has been \
             running for {}.</p>\n\
             <ul class=\"checks\">",
            EscapedText(page.node),
            HumanDuration(page.uptime)
        )?;
        for check in page.checks {
            let (class, label) = if check.ready { ("good", "ok") } else { ("warning", "not ok") };
            write!(f, "<li><b>{}</b> <span class=\"{class}\">{label}</span>", check.name)?;
            if let Some(reason) = &check.because {
                write!(f, "<small>{}</small>", EscapedText(reason))?;
            }
            f.write_str("</li>\n")?;
        }
        f.write_str("</ul></section>\n")
    }
}

/// The time at which the page was generated, and links to the other endpoints.
pub(super) struct Footer<'a>(pub(super) &'a StatusPage<'a>);

impl Display for Footer<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let generated_at = self.0.generated_at.to_string();
        let display_time = generated_at.get(..19).unwrap_or(&generated_at).replace('T', " ");
        writeln!(
            f,
            "<footer><p>Generated at <time id=\"made\" datetime=\"{generated_at}\">{display_time} UTC</time> by \
             fairpostd {}. This page is read-only, and polls the members only while it is open.</p>\n<nav \
             aria-label=\"For programs\"><a href=\"/v1/status\">JSON</a> <a href=\"/metrics\">metrics</a> <a \
             href=\"/readyz?verbose\">readiness</a></nav></footer>",
            env!("CARGO_PKG_VERSION")
        )
    }
}
