//! Tests that a Byzantine member cannot take a proof away with a record that marks its evidence as erased: by a
//! restore, history replication, a hand-over or a forwarded answer. `e2e/snapshots/hostile.rs` tries a snapshot.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost::SealedMail;
use fairpost_api::v1::{GetClosingResponse, Outcome, ProofParts, State};
use fairpost_node::store::{MemoryBudget, PastEpochStore};
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_proto::request::Method;
use fairpost_tests::damage::{false_erasure, verdict_file};
use fairpost_tests::rogue::{ClientCall, ClientReply, Rogue};
use fairpost_tests::{
    Cluster, CommandOutput, Parties, Settings, call, ctl, eventually, get_proof, open, request, sign_request,
    test_mail, wait_for_epoch_start, wait_for_proofs,
};
use tonic::Status;

const HOUR: Span = Span::from_seconds(3600);
const ROGUE: usize = 3;

async fn proof(
    cluster: &Cluster,
    node: usize,
    people: &Parties,
    sealed: &SealedMail,
) -> anyhow::Result<ProofParts> {
    get_proof(&cluster.channel(node)?, cluster.trust.cluster(), &people.sender, sealed.nro()).await
}

async fn status(
    cluster: &Cluster,
    node: usize,
    people: &Parties,
    sealed: &SealedMail,
) -> Result<Outcome, Status> {
    let payload = request(cluster.trust.cluster(), Method::Status, sealed.nro(), None);
    let message = sign_request(&people.sender, payload, sealed.nro().bytes(), None).unwrap();
    call(&cluster.channel(node).unwrap(), Method::Status, message).await
}

/// Opens the mail, and returns its proof once all members have it.
async fn open_and_fetch_proof(cluster: &Cluster, people: &Parties, sealed: &mut SealedMail) -> ProofParts {
    open(&cluster.client(0).unwrap(), people, sealed).await.unwrap();
    for node in 0..4 {
        wait_for_proofs(cluster, node, 1).await.unwrap();
    }
    proof(cluster, 0, people, sealed).await.unwrap()
}

/// Writes the record into a stopped server's history, past every check.
fn plant_record(cluster: &Cluster, node: usize, record: &VerdictRecord) {
    let store = PastEpochStore::open(&cluster.data_directory(node), &MemoryBudget::default()).unwrap();
    store.put_records(cluster.trust.view_of(0).unwrap(), vec![record.clone()]).unwrap();
}

async fn record_count(cluster: &Cluster, node: usize) -> Option<u64> {
    Some(cluster.status(node).await.ok()?.history?.epochs.first()?.records)
}

#[track_caller]
fn assert_output(output: anyhow::Result<CommandOutput>, code: i32, text: &str) {
    let output = output.unwrap();
    let stdout = String::from_utf8_lossy(&output.out);
    assert!(output.code == Some(code) && stdout.contains(text), "{:?}: {stdout}{}", output.code, output.err);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn false_erasures_cost_no_proof() {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    let genuine = open_and_fetch_proof(&cluster, &people, &mut sealed).await;
    let forged = false_erasure(&genuine).unwrap();
    let [backup, later, trust, config] = ["backup", "later", "cluster.trust", "n4/fairpostd.toml"]
        .map(|name| cluster.path().join(name).display().to_string());
    let verify = async |backup: &str| ctl(["backup", "verify", "--cluster", &trust, backup]).output().await;

    assert_output(cluster.ctl(&format!("backup save {backup}")).await, 0, "");
    let file = verdict_file(cluster.trust.cluster(), false, std::slice::from_ref(&forged));
    fs::write(format!("{backup}/0000.verdicts"), file).unwrap();
    assert_output(verify(&backup).await, 4, "forged record");
    cluster.stop(ROGUE).await.unwrap();
    assert_output(
        ctl(["backup", "restore", "--config", &config, &backup]).output().await,
        0,
        "serves 0 exchanges",
    );

    // One member's record spreads neither to the others nor into backups.
    plant_record(&cluster, ROGUE, &forged);
    cluster.launch(ROGUE).unwrap();
    for node in 0..3 {
        let has_tried = async || cluster.log(node).contains("fewer delivery records").then_some(());
        eventually("a fetch from the rogue", has_tried).await.unwrap();
        assert_eq!(record_count(&cluster, node).await, Some(0));
    }
    assert_output(cluster.ctl("audit").await, 4, &format!("mail {} as erased", sealed.exchange()));
    assert_output(cluster.ctl(&format!("backup save {later}")).await, 0, "");
    assert_output(verify(&later).await, 0, "");

    // Once an honest member has it too, as after an upgrade, all store it. It still hides nothing.
    cluster.stop(0).await.unwrap();
    plant_record(&cluster, 0, &forged);
    cluster.launch(0).unwrap();
    for node in 0..4 {
        eventually("the node to store the forged record", async || {
            record_count(&cluster, node).await.filter(|count| *count == 1)
        })
        .await
        .unwrap();
        assert_eq!(proof(&cluster, node, &people, &sealed).await.unwrap().evidence, genuine.evidence);
    }
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut sealed).await.unwrap(), test_mail());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn closings_and_forwarded_answers_erase_nothing() {
    let mut old = Cluster::start(Settings { skew_millis: 5000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old).unwrap();
    let mut sealed = people.seal(&old, Protocol::Cmp2, HOUR).unwrap();
    let genuine = open_and_fetch_proof(&old, &people, &mut sealed).await;
    let forged = false_erasure(&genuine).unwrap();
    let mut new = old.prepare_successor(&["n1", "n2", "n3", "n4"]).await.unwrap();
    new.launch_each(0..4).unwrap();
    let applied = old.apply_change(&mut new).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");

    // Two honest old members can't end their epoch, so the mail is handed over by closings, and the rogue's is needed.
    (1..4).for_each(|node| new.kill(node).unwrap());
    (2..4).for_each(|node| old.kill(node).unwrap());
    let (rogue, is_asked) = (Rogue::start(&old, ROGUE).await.unwrap(), Arc::new(AtomicBool::new(false)));
    let (record, exchange, asked_flag) = (forged.to_bytes(), sealed.exchange(), Arc::clone(&is_asked));
    rogue.set_closing_handler(move |id| {
        asked_flag.fetch_or(id == exchange, Ordering::SeqCst);
        GetClosingResponse { record: record.clone(), ..GetClosingResponse::default() }
    });
    wait_for_epoch_start(&applied).await;
    let imported = async || {
        let _ = status(&new, 0, &people, &sealed).await;
        (is_asked.load(Ordering::SeqCst) && record_count(&new, 0).await? == 1).then_some(())
    };
    eventually("the mail's import", imported).await.unwrap();
    (0..2).for_each(|node| old.kill(node).unwrap());
    assert_eq!(proof(&new, 0, &people, &sealed).await.unwrap().evidence, genuine.evidence);

    // A member that has only the forged record, and only the rogue to ask, passes on neither.
    new.kill(0).unwrap();
    fs::remove_dir_all(new.data_directory(0).join("history")).unwrap();
    plant_record(&new, 0, &forged);
    new.launch(0).unwrap();
    let outcome = Outcome {
        state: State::Released.into(),
        token: genuine.token.clone(),
        evidence_dropped_millis: forged.dropped.unwrap().millis(),
        ..Outcome::default()
    };
    rogue.set_party_handler(move |method, _| {
        std::future::ready(Ok(match method {
            ClientCall::Proof => ClientReply::Proof(ProofParts { evidence: Vec::new(), ..genuine.clone() }),
            _ => ClientReply::Outcome(outcome.clone()),
        }))
    });
    let is_forwarded = async || {
        let before = rogue.party_request_count();
        status(&new, 0, &people, &sealed).await.unwrap_err();
        let refused = proof(&new, 0, &people, &sealed).await.unwrap_err().to_string();
        assert!(!refused.contains("were deleted"), "{refused}");
        (rogue.party_request_count() >= before + 2).then_some(())
    };
    eventually("two forwarded requests", is_forwarded).await.unwrap();
}
