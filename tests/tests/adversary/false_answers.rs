//! Tests that a Byzantine leader that reports false results for forwarded commands is not trusted, and is replaced.

use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::ids::Verdict;
use fairpost_tests::rogue::ForwardedBatch;
use fairpost_tests::{open, test_mail};
use rand::seq::SliceRandom as _;
use tokio::sync::mpsc;

use crate::cell::{Ally, Role, Trace, run_cells};

/// Returns the false results that the rogue may report for a command that it does not order.
fn lies() -> [CommandResult; 6] {
    let kind = |kind: Kind| CommandResult { kind: kind.into(), sequence: 1, ..CommandResult::default() };
    let time_millis = fairpost::now().millis();
    let verdict = u32::from(Verdict::Withdrawn.code());
    [
        CommandResult { time_millis, ..kind(Kind::TooLate) },
        CommandResult { time_millis: time_millis + 7_200_000, ..kind(Kind::TooLate) },
        CommandResult { time_millis, ..kind(Kind::TooEarly) },
        CommandResult { reason: "the signature does not verify".into(), ..kind(Kind::Invalid) },
        CommandResult { verdict, ..kind(Kind::Decided) },
        kind(Kind::Void),
    ]
}

/// Answers each forwarded batch with the next of the `lies`, and orders none.
async fn answer_falsely(
    mut batches: mpsc::Receiver<ForwardedBatch>,
    lies: &[CommandResult],
    batch_count: &AtomicUsize,
) {
    let mut lies = lies.iter().cycle();
    while let Some(ForwardedBatch { commands, responder, .. }) = batches.recv().await {
        batch_count.fetch_add(1, Ordering::Relaxed);
        let lie = lies.next().cloned().unwrap_or_default();
        let _ = responder.send(vec![lie; commands.len()]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_leader_that_reports_false_results_is_replaced() {
    // The rogue is the sender's ally, so it lies about the recipient's receipt.
    run_cells("false answers", Role::Leader, &[Ally::Sender], async |setup, _, random| {
        let mut sealed = setup.seal()?;
        let batches = setup.rogue.accept_forwarded_batches().await;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let batch_count = AtomicUsize::new(0);
        let mut lies = lies();
        lies.shuffle(random);
        let client = setup.client(setup.honest[0])?;
        let opened = tokio::select! {
            opened = open(&client, &setup.people, &mut sealed) => opened?,
            () = answer_falsely(batches, &lies, &batch_count) => anyhow::bail!("the batch channel has closed"),
        };
        anyhow::ensure!(opened == test_mail(), "the opened mail differs from the original");
        anyhow::ensure!(batch_count.load(Ordering::Relaxed) > 0, "no batch was forwarded to the rogue");
        drop(leadership);
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), Verdict::Released)], mails: vec![sealed] })
    })
    .await;
}
