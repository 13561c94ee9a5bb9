//! Formats the exchange reports as text.

use super::list::MailListPage;
use super::show::{LookupResult, MailStatusOnServer, MailStatusReport};
use crate::evidence::numbered;
use crate::misbehavior::silent;
use crate::table;

/// Formats one exchange as all nodes report it.
pub fn show_table(show: &MailStatusReport) -> String {
    let mut text = format!("exchange  {}\n", show.exchange);
    match show.outcome() {
        LookupResult::Unreached => text.push_str("no server answered\n"),
        LookupResult::NotSearched => text.push_str(&format!(
            "found     not in the epochs that were searched, but {} could not be searched\n",
            numbered(&show.missing_epochs)
        )),
        LookupResult::NotFound => text.push_str(&format!(
            "found     nowhere: {} of {} servers answered, and none has this exchange\n",
            show.nodes.len(),
            show.nodes.len() + show.unreached.len()
        )),
        LookupResult::Found | LookupResult::Partly => text.push_str(&found(show)),
    }
    for difference in &show.differences {
        text.push_str(&format!("DIFFERS   {difference}\n"));
    }
    text + &silent(&show.unreached)
}

fn found(show: &MailStatusReport) -> String {
    let mut text = format!(
        "verdict   {}\n",
        match (show.verdict, show.decided) {
            (Some(verdict), true) => verdict.to_owned(),
            (Some(verdict), false) => format!("{verdict}, provisional: there is no threshold signature yet"),
            (None, _) => "the servers do not agree on a verdict".to_owned(),
        }
    );
    if let Some(epoch) = show.epoch {
        text.push_str(&format!("epoch     {epoch}\n"));
    }
    if let Some(why) = &show.why_undecided {
        text.push_str(&format!("open      {why}\n"));
    }
    if let Some(node) = show.nodes.iter().find(|node| node.protocol.is_some()) {
        let word = |text: &Option<String>| text.clone().unwrap_or_default();
        text.push_str(&format!(
            "terms     {}, created {}, expires {}\n",
            word(&node.protocol),
            word(&node.created),
            word(&node.expires)
        ));
        if let (Some(sender), Some(recipient)) = (&node.sender, &node.recipient) {
            text.push_str(&format!("from      {sender}\nto        {recipient}\n"));
        }
    }
    let head = [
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
    let mut rows = vec![head.map(str::to_owned)];
    for node in &show.nodes {
        rows.extend(lines(node));
    }
    text.push('\n');
    text + &table::text(rows)
}

/// A line for each round.
fn lines(node: &MailStatusOnServer) -> Vec<[String; 12]> {
    let dash = || "-".to_owned();
    let or_dash = |text: Option<String>| text.unwrap_or_else(dash);
    let kept = match (&node.dropped, node.kept_bytes) {
        (Some(dropped), _) => format!("dropped {dropped}"),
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
            kept.clone(),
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
pub fn list_table(listed: &MailListPage) -> String {
    if listed.exchanges.is_empty() {
        return format!("{} has no such exchange in epoch {}\n", listed.node, listed.epoch);
    }
    let mut rows = vec![["LEAF", "EXCHANGE", "VERDICT", "ROUND", "RECORDED", "STAGE"].map(str::to_owned)];
    rows.extend(listed.exchanges.iter().map(|line| {
        [
            line.index.to_string(),
            line.exchange.clone(),
            line.verdict.unwrap_or("?").to_owned(),
            line.round.to_string(),
            line.recorded.clone().unwrap_or_else(|| "-".to_owned()),
            match &line.dropped {
                None => line.stage.to_owned(),
                Some(dropped) => format!("{}, statements dropped {dropped}", line.stage),
            },
        ]
    }));
    table::text(rows)
}
