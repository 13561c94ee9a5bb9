//! Reports blamed members and refusals to sign to operators.

use fairpost_api::v1::{Blame, BlameKind, Blames, Clearing, Refusal};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::KeyId;
use tonic::Status;

use crate::members::error;
use crate::signing::misbehavior::{MisbehaviorKind, MisbehaviorReporter};
use crate::signing::refusals::RefusalRecord;

pub(super) fn member_key(view: &View, name: &str) -> Result<KeyId, Status> {
    let key = view.member_by_name(name).map(|(_, member)| member.key_id());
    key.ok_or_else(|| {
        let names: Vec<&str> = view.members().iter().map(|member| member.name.as_str()).collect();
        let message = format!("there is no member {name:?}; the members are {}", names.join(", "));
        error::bad_field("member", "no_member", message)
    })
}

/// The blame that this node has recorded against all members, or against `member_filter`, in which case the evidence is
/// included.
pub(super) fn list_blames(view: &View, blame: &MisbehaviorReporter, member_filter: Option<KeyId>) -> Blames {
    let name =
        |key: KeyId| view.member_by_key(key).map_or_else(String::new, |(_, member)| member.name.clone());
    let matches_filter = |key: KeyId| member_filter.is_none_or(|member_filter| member_filter == key);
    let records = blame.records().into_iter().filter(|record| matches_filter(record.member));
    let blames = records.map(|record| Blame {
        member: name(record.member),
        identity: record.member.as_bytes().to_vec(),
        kind: wire_kind(record.kind).into(),
        first_millis: record.first.millis(),
        last_millis: record.last.millis(),
        count: record.count,
        subject: record.subject,
        transferable: record.kind.is_transferable(),
        evidence: if member_filter.is_some() { record.evidence } else { Vec::new() },
    });
    let cleared = blame.cleared().into_iter().filter(|(member, _)| matches_filter(*member));
    let cleared = cleared.map(|(member, cleared)| Clearing {
        member: name(member),
        identity: member.as_bytes().to_vec(),
        time_millis: cleared.time.millis(),
        by: cleared.by.as_bytes().to_vec(),
        records: cleared.records,
    });
    Blames { blames: blames.collect(), cleared: cleared.collect() }
}

const fn wire_kind(kind: MisbehaviorKind) -> BlameKind {
    match kind {
        MisbehaviorKind::Leaves => BlameKind::Leaves,
        MisbehaviorKind::Roots => BlameKind::Roots,
        MisbehaviorKind::Entries => BlameKind::Entries,
        MisbehaviorKind::Ballots => BlameKind::Ballots,
        MisbehaviorKind::Share => BlameKind::Share,
        MisbehaviorKind::Vote => BlameKind::Vote,
        MisbehaviorKind::Statement => BlameKind::Statement,
        MisbehaviorKind::Opening => BlameKind::Opening,
    }
}

pub(super) fn wire_refusal(record: &RefusalRecord) -> Refusal {
    Refusal {
        asked: record.asked.name().to_owned(),
        exchange: record.exchange.as_bytes().to_vec(),
        round: record.round.get(),
        reason: record.refusal.reason().to_owned(),
        message: record.refusal.to_string(),
        first_millis: record.first.millis(),
        last_millis: record.last.millis(),
        count: record.count,
    }
}
