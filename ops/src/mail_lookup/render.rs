//! Formats the exchange reports as text.

use super::list::MailListPage;
use super::show::{LookupResult, MailStatusOnServer, MailStatusReport};
use crate::evidence::epochs_text;
use crate::misbehavior::unreachable_lines;
use crate::table;

/// Formats one exchange as all nodes report it.
pub fn show_table(report: &MailStatusReport) -> String {
    let mut text = format!("exchange  {}\n", report.exchange);
    match report.outcome() {
        LookupResult::Unreached => text.push_str("no server answered\n"),
        LookupResult::NotSearched => text.push_str(&format!(
            "found     not in the epochs that were searched, but {} could not be searched\n",
            epochs_text(&report.missing_epochs)
        )),
        LookupResult::NotFound => text.push_str(&format!(
            "found     nowhere: {} of {} servers answered, and none has this exchange\n",
            report.nodes.len(),
            report.nodes.len() + report.unreached.len()
        )),
        LookupResult::Found | LookupResult::Partly => text.push_str(&details_text(report)),
    }
    for difference in &report.differences {
        text.push_str(&format!("DIFFERS   {difference}\n"));
    }
    text + &unreachable_lines(&report.unreached)
}

fn details_text(report: &MailStatusReport) -> String {
    let mut text = format!(
        "verdict   {}\n",
        match (report.verdict, report.decided) {
            (Some(verdict), true) => verdict.to_owned(),
            (Some(verdict), false) => format!("{verdict}, provisional: there is no threshold signature yet"),
            (None, _) => "the servers do not agree on a verdict".to_owned(),
        }
    );
    if let Some(epoch) = report.epoch {
        text.push_str(&format!("epoch     {epoch}\n"));
    }
    if let Some(reason) = &report.why_undecided {
        text.push_str(&format!("open      {reason}\n"));
    }
    if let Some(node) = report.nodes.iter().find(|node| node.protocol.is_some()) {
        let or_empty = |text: &Option<String>| text.clone().unwrap_or_default();
        text.push_str(&format!(
            "terms     {}, created {}, expires {}\n",
            or_empty(&node.protocol),
            or_empty(&node.created),
            or_empty(&node.expires)
        ));
        if let (Some(sender), Some(recipient)) = (&node.sender, &node.recipient) {
            text.push_str(&format!("from      {sender}\nto        {recipient}\n"));
        }
    }
    let header = [
        "NODE",
        "STAGE",
        "ROUND",
        "VERDICT",
        "LEAF",
        "RECORDED",
        "VOTED FOR IT",
        "MISSING",
        "TOKEN",
        "KEPT",
        "RECEIPT SEEN",
        "PROMISED",
    ];
    let mut rows = vec![header.map(str::to_owned)];
    for node in &report.nodes {
        rows.extend(round_rows(node));
    }
    text.push('\n');
    text + &table::text(rows)
}

/// A line for each round.
fn round_rows(node: &MailStatusOnServer) -> Vec<[String; 12]> {
    let dash = || "-".to_owned();
    let or_dash = |text: Option<String>| text.unwrap_or_else(dash);
    let stored_evidence = match (&node.dropped, node.kept_bytes) {
        (Some(erased_at), _) => format!("dropped {erased_at}"),
        (None, 0) => dash(),
        (None, bytes) => format!("{bytes} B"),
    };
    let row = |round: [String; 6], token: String| {
        let [number, verdict, leaf, recorded, voted, missing] = round;
        [
            node.node.clone(),
            node.stage.to_owned(),
            number,
            verdict,
            leaf,
            recorded,
            voted,
            missing,
            token,
            stored_evidence.clone(),
            or_dash(node.first_seen.clone()),
            or_dash(node.promised_round.map(|round| format!("round {round}"))),
        ]
    };
    let token = node.token.map_or_else(dash, str::to_owned);
    if node.rounds.is_empty() {
        return vec![row([dash(), dash(), dash(), dash(), dash(), dash()], token)];
    }
    let names = |names: &[String]| if names.is_empty() { dash() } else { names.join(",") };
    let rounds = node.rounds.iter().map(|round| {
        let cells = [
            round.round.to_string(),
            round.verdict.unwrap_or("?").to_owned(),
            round.index.to_string(),
            or_dash(round.recorded.clone()),
            names(&round.voters),
            names(&round.missing),
        ];
        row(cells, token.clone())
    });
    rounds.collect()
}

/// Formats a listing of one node's exchanges.
pub fn list_table(page: &MailListPage) -> String {
    let unlisted_note = page.unlisted.filter(|count| *count > 0).map_or_else(String::new, |count| {
        format!("not listed: {count} decided outside the log, as in direct rounds; `exchange show` finds them by ID\n")
    });
    if page.exchanges.is_empty() {
        return format!(
            "{} has no such exchange in the log of epoch {}\n{unlisted_note}",
            page.node, page.epoch
        );
    }
    let mut rows = vec![["LEAF", "EXCHANGE", "VERDICT", "ROUND", "RECORDED", "STAGE"].map(str::to_owned)];
    rows.extend(page.exchanges.iter().map(|row| {
        [
            row.index.to_string(),
            row.exchange.clone(),
            row.verdict.unwrap_or("?").to_owned(),
            row.round.to_string(),
            row.recorded.clone().unwrap_or_else(|| "-".to_owned()),
            match &row.dropped {
                None => row.stage.to_owned(),
                Some(erased_at) => format!("{}, statements dropped {erased_at}", row.stage),
            },
        ]
    }));
    table::text(rows) + &unlisted_note
}
