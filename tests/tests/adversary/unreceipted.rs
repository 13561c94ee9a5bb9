//! Tests that a Byzantine member cannot release a mail without a receipt.

use fairpost::SealedMail;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{Outcome, State};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::request::Method;
use fairpost_tests::eventually;
use fairpost_tests::rogue::ClientReply;
use fairpost_tests::rogue_cluster::{RogueCluster, party_command};

use crate::cell::{
    Ally, Role, Trace, call_until_answered, forward_to_leader, party_request, run_cells, wait_for_state,
};

/// Returns release commands with something other than a receipt as evidence.
fn releases_without_receipt(setup: &RogueCluster, sealed: &SealedMail) -> Vec<Command> {
    let evidence = |command: Command| match command {
        Command::Party(client_command) => client_command.evidence,
        _ => None,
    };
    let released = |evidence: Option<Vec<u8>>| party_command(Verdict::Released, sealed, evidence.as_deref());
    let (withdrawal, refusal) = (setup.withdrawal(sealed).unwrap(), setup.refusal(sealed).unwrap());
    vec![
        released(None),
        released(Some(vec![])),
        released(Some(sealed.nro().bytes().to_vec())),
        released(evidence(withdrawal)),
        released(evidence(refusal)),
    ]
}

/// Makes the rogue give its signature share for the release to every caller.
fn give_release_share(setup: &RogueCluster) {
    let secret = setup.rogue.key_share().clone();
    setup.rogue.set_share_handler(move |_, exchange| {
        let share = secret.share(Verdict::Released, exchange);
        Some((Verdict::Released, share.to_bytes().to_vec()))
    });
}

/// Sends the rogue's vote for a leaf that is in no entry.
async fn vote_for_invented_leaf(
    setup: &RogueCluster,
    sealed: &SealedMail,
    sequence: u64,
) -> anyhow::Result<()> {
    let leaf = Leaf {
        exchange: sealed.exchange(),
        round: VotingRound::FIRST,
        verdict: Verdict::Released,
        time: fairpost::now(),
        nro: sealed.nro().digest(),
        evidence: Some(Digest::of(b"a receipt that nobody has signed")),
    };
    let vote = setup.rogue.vote_for_leaves(sequence, (sequence, Digest::of(b"a log")), &[leaf]);
    for node in &setup.honest {
        setup.rogue.cast_votes(&setup.cluster, *node, std::slice::from_ref(&vote)).await?;
        // The rogue also acknowledges a later round's quorum certificate for it.
        let later = Leaf { round: VotingRound::new(2).unwrap(), ..leaf };
        setup.rogue.acknowledge(&setup.cluster, *node, &later).await?;
    }
    Ok(())
}

/// Checks that the mail has no token, and is undecided on every honest node.
async fn ensure_undecided(setup: &RogueCluster, sealed: &SealedMail) -> anyhow::Result<()> {
    let tokens = setup.obtainable_tokens(sealed).await?;
    anyhow::ensure!(tokens.is_empty(), "without a receipt there are tokens for {tokens:?}");
    for node in &setup.honest {
        let state = wait_for_state(setup, *node, sealed).await?;
        anyhow::ensure!(state == State::Undecided, "node {node} reports {state:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_orders_a_release_without_a_receipt_gets_no_vote_for_it() {
    run_cells("unreceipted", Role::Leader, &[Ally::Recipient], async |setup, _, _| {
        let sealed = setup.seal()?;
        give_release_share(setup);
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let mut branch = setup.branch.clone();
        for command in releases_without_receipt(setup, &sealed) {
            let entry =
                branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &[command])?;
            anyhow::ensure!(entry.block.leaves.is_empty(), "honest rules decide {:?}", entry.block.leaves);
            for node in &setup.honest {
                leadership.send_committed(*node, &entry).await?;
            }
            setup.wait_applied(&setup.honest, entry.block.sequence).await?;
            vote_for_invented_leaf(setup, &sealed, entry.block.sequence).await?;
        }
        ensure_undecided(setup, &sealed).await?;
        drop(leadership);
        Ok(Trace::from_mails([sealed]))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_contact_cannot_submit_a_release_without_a_receipt() {
    run_cells("unreceipted", Role::Contact, &[Ally::Nobody, Ally::Recipient], async |setup, ally, _| {
        let sealed = setup.seal()?;
        give_release_share(setup);
        setup.rogue.set_party_handler(|_, _| async {
            // The rogue tells every caller that the mail is released, with an invented token.
            let state = State::Released.into();
            Ok(ClientReply::Outcome(Outcome { state, token: vec![7; 96], ..Outcome::default() }))
        });
        for result in forward_to_leader(setup, &releases_without_receipt(setup, &sealed)).await? {
            anyhow::ensure!(result.kind() == Kind::Invalid, "{result:?}");
        }
        if ally == Ally::Recipient {
            // The recipient sends every node a refusal in place of a receipt.
            for node in &setup.honest {
                let mut message = party_request(setup, Method::Refuse, &sealed, ally);
                message.request = party_request(setup, Method::Redeem, &sealed, ally).request;
                let channel = setup.cluster.channel(*node)?;
                let response = fairpost_tests::call(&channel, Method::Redeem, message).await;
                anyhow::ensure!(response.is_err(), "{response:?}");
            }
        }
        ensure_undecided(setup, &sealed).await?;
        // A client that asks the rogue first is not deceived, and moves on to the next node.
        let (rogue_index, mut other) = (setup.rogue.id() as usize, setup.seal()?);
        let status = setup.client(rogue_index)?.status(&setup.people.recipient, &sealed).await?;
        anyhow::ensure!(status.is_none(), "{status:?}");
        anyhow::ensure!(setup.rogue.party_request_count() > 0, "the rogue was never asked");
        let opened = fairpost_tests::open(&setup.client(rogue_index)?, &setup.people, &mut other).await?;
        anyhow::ensure!(opened == fairpost_tests::test_mail(), "the opened mail differs from the original");
        setup.rogue.refuse_parties();
        Ok(Trace { party_verdicts: vec![(other.exchange(), Verdict::Released)], mails: vec![sealed, other] })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_follower_gets_no_quorum_for_a_release_without_a_receipt() {
    run_cells("unreceipted", Role::Follower, &[Ally::Recipient], async |setup, _, _| {
        let (sealed, mut other) = (setup.seal()?, setup.seal()?);
        give_release_share(setup);
        let sequence = setup.cluster.status(setup.honest[0]).await?.sequence;
        for ahead in 0..3 {
            vote_for_invented_leaf(setup, &sealed, sequence + ahead).await?;
        }
        ensure_undecided(setup, &sealed).await?;
        // The entries at these positions now arrive, with other leaves, so the rogue's votes count for none.
        let client = setup.client(setup.honest[0])?;
        fairpost_tests::open(&client, &setup.people, &mut other).await?;
        eventually("the node to apply the next entry", async || {
            (setup.cluster.status(setup.honest[0]).await.ok()?.sequence > sequence).then_some(())
        })
        .await?;
        ensure_undecided(setup, &sealed).await?;
        let withdraw = party_request(setup, Method::Withdraw, &sealed, Ally::Nobody);
        let withdrawn = call_until_answered(setup, setup.honest[1], Method::Withdraw, &withdraw).await?;
        anyhow::ensure!(withdrawn.state() == State::Withdrawn, "{withdrawn:?}");
        Ok(Trace {
            party_verdicts: vec![
                (sealed.exchange(), Verdict::Withdrawn),
                (other.exchange(), Verdict::Released),
            ],
            mails: vec![sealed, other],
        })
    })
    .await;
}
