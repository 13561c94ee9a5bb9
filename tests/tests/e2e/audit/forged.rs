//! Tests that an audit finds and proves the contradiction between the honest evidence logs and one that a member has
//! forged with its own key.

use std::fs;

use ed25519_dalek::SigningKey;
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_ops::settings::read_trust;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::{Reader, Record, Writer};
use fairpost_proto::ids::{Digest, Span};
use fairpost_proto::merkle::{self, MerkleFrontier};
use fairpost_proto::vote::Vote;
use fairpost_tests::run;
use serde_json::Value;

use super::OperatorShell;

/// Writes `forged`: n1's log with the last receipt one second later, for which only one member votes. Returns that
/// member's name.
fn forge_conflicting_log(shell: &OperatorShell) -> String {
    let mut reader = Reader::new(fs::File::open(shell.path("kept/n1.evidence")).unwrap());
    let mut records = Vec::new();
    while let Some(record) = reader.next().unwrap() {
        records.push(record);
    }
    records.pop();
    let last = records.iter().rposition(|it| matches!(it, Record::Entry(entry) if !entry.leaves.is_empty()));
    let last = last.unwrap();
    let Record::Entry(entry) = &records[last] else { unreachable!() };
    let signer = *entry.votes[0].vote.signer();
    let trust = read_trust(&shell.cluster_dir.join("cluster.trust")).unwrap();
    let (_, member) = trust.view().member_by_key(signer).unwrap();
    let config = shell.cluster_dir.join(&member.name).join("fairpostd.toml");
    let key = read_key(&Config::load(&config).unwrap().identity).unwrap();
    let mut log = MerkleFrontier::new();
    for record in &records[..last] {
        if let Record::Entry(entry) = record {
            entry.leaves.iter().for_each(|leaf| drop(log.push(leaf.hash())));
        }
    }
    for record in &mut records[last..] {
        let Record::Entry(entry) = record else { continue };
        entry.time = entry.time.plus(Span::from_seconds(1));
        for leaf in &mut entry.leaves {
            leaf.time = leaf.time.plus(Span::from_seconds(1));
            log.push(leaf.hash());
        }
        entry.log_root = log.root();
        let hashes: Vec<_> = entry.leaves.iter().map(|leaf| leaf.hash()).collect();
        let own_vote = entry.votes.iter().find(|ballot| *ballot.vote.signer() == signer).cloned();
        entry.votes = own_vote.into_iter().collect();
        for ballot in &mut entry.votes {
            let chosen = merkle::root(&ballot.chosen(&hashes));
            let vote = Vote { log_root: entry.log_root, ballot: chosen, ..*ballot.vote.payload() };
            ballot.vote = Signed::sign(vote, signer, &key);
        }
    }
    let mut writer = Writer::new(Vec::new());
    records.iter().for_each(|record| drop(writer.put(&record.to_bytes()).unwrap()));
    fs::write(shell.path("forged"), writer.finish().unwrap()).unwrap();
    member.name.clone()
}

/// Writes `denied`, the log that this member would serve to hide its forgery: n1's log, with the member's votes
/// replaced by ones with invalid signatures.
fn forge_denying_log(shell: &OperatorShell, name: &str) {
    let trust = read_trust(&shell.cluster_dir.join("cluster.trust")).unwrap();
    let (_, member) = trust.view().member_by_name(name).unwrap();
    let mut reader = Reader::new(fs::File::open(shell.path("kept/n1.evidence")).unwrap());
    let mut writer = Writer::new(Vec::new());
    while let Some(mut record) = reader.next().unwrap() {
        match &mut record {
            Record::Header(header) => header.node = name.to_owned(),
            Record::Entry(entry) => {
                let own = entry.votes.iter_mut().find(|ballot| *ballot.vote.signer() == member.key_id());
                if let Some(ballot) = own {
                    let vote = Vote { log_root: Digest::of(b"another log"), ..*ballot.vote.payload() };
                    ballot.vote = Signed::sign(vote, member.key_id(), &SigningKey::from_bytes(&[9; 32]));
                }
            }
            Record::Kept(_) => {}
            Record::End(_) => break,
        }
        writer.put(&record.to_bytes()).unwrap();
    }
    fs::write(shell.path("denied"), writer.finish().unwrap()).unwrap();
}

pub(super) async fn an_audit_reports_and_proves_conflicting_logs(shell: &OperatorShell) {
    let member = forge_conflicting_log(shell);
    forge_denying_log(shell, &member);
    // The forged log is valid by itself, because the member has really signed its vote.
    shell.expect(0, "evidence verify @forged --cluster %cluster.trust").await;
    let line = "audit --cluster %cluster.trust --proofs @found --evidence @denied @kept/n1.evidence @kept/n3.evidence @forged";
    let report = shell.json(4, line).await;
    assert_eq!(report["state"], "invalid");
    let parting = &report["partings"][0];
    assert_eq!(parting["index"], 15, "{report:#}");
    let groups = parting["groups"].as_array().unwrap();
    assert_eq!(groups.len(), 2, "{report:#}");
    let group_field = |index: usize, field: &str| groups[index][field].clone();
    assert_eq!(
        (group_field(0, "logs").as_array().unwrap().len(), group_field(0, "quorum")),
        (3, true.into()),
        "{report:#}"
    );
    assert_eq!(
        (group_field(1, "signed_by"), group_field(1, "quorum")),
        (1.into(), false.into()),
        "{report:#}"
    );
    let convicted = report["convicted"].as_array().unwrap();
    let kinds: Vec<&str> = convicted.iter().map(|it| it["kind"].as_str().unwrap()).collect();
    assert!(kinds.contains(&"roots") && kinds.contains(&"leaves"), "{report:#}");
    let trust = shell.cluster_dir.join("cluster.trust").display().to_string();
    for conviction in convicted {
        assert!(conviction["culprit"].as_str().unwrap().starts_with(&format!("{member} ")), "{conviction:#}");
        let file = conviction["file"].as_str().unwrap();
        let verified =
            run("fairpost", ["verify", "--cluster", &trust, file, "-o", "json"], b"").await.unwrap();
        assert_eq!(verified.code, Some(0), "{}", verified.err);
        let verified: Value = serde_json::from_slice(&verified.out).unwrap();
        assert_eq!((&verified["claim"], &verified["valid"]), (&"misconduct".into(), &true.into()));
    }
    let text = shell.expect(4, line).await;
    assert!(
        text.contains(&format!("CONVICTED {member}")) && text.contains("the logs diverge at entry"),
        "{text}"
    );
    assert!(
        shell.path(&format!("found/{member}-roots-2.proof")).exists(),
        "a second audit overwrites no proof"
    );
}
