//! Tests that a recipient cannot decrypt a mail by giving its receipt only to the Byzantine member.

use fairpost_api::v1::{Outcome, State};
use fairpost_proto::ids::Verdict;
use fairpost_proto::request::Method;
use fairpost_tests::rogue::ClientReply;

use crate::cell::{
    Ally, Role, Trace, call_until_answered, forward_to_leader, party_request, run_cells, verified_verdict,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_that_a_contact_withholds_opens_no_mail() {
    run_cells("secret receipt", Role::Contact, &[Ally::Recipient], async |stage, _, _| {
        let sealed = stage.seal()?;
        stage.rogue.set_party_handler(|_, _| async {
            Ok(ClientReply::Outcome(Outcome { state: State::Undecided.into(), ..Outcome::default() }))
        });
        let receipt = party_request(stage, Method::Redeem, &sealed, Ally::Recipient);
        let channel = stage.cluster.channel(stage.rogue.id() as usize)?;
        fairpost_tests::call(&channel, Method::Redeem, receipt.clone()).await?;
        anyhow::ensure!(stage.rogue.party_request_count() > 0, "the rogue did not get the receipt");
        let tokens = stage.obtainable_tokens(&sealed).await?;
        anyhow::ensure!(tokens.is_empty(), "{tokens:?}");
        // The sender withdraws the mail, and only then does the rogue submit the receipt.
        let mut trace = Trace::default();
        let withdraw = party_request(stage, Method::Withdraw, &sealed, Ally::Nobody);
        for node in &stage.honest {
            let withdrawn = call_until_answered(stage, *node, Method::Withdraw, &withdraw).await?;
            trace.party_verdicts.extend(
                verified_verdict(stage, &sealed, &withdrawn).map(|verdict| (sealed.exchange(), verdict)),
            );
        }
        forward_to_leader(stage, &[stage.receipt(&sealed)?]).await?;
        for node in &stage.honest {
            let outcome = call_until_answered(stage, *node, Method::Redeem, &receipt).await?;
            let verdict = verified_verdict(stage, &sealed, &outcome);
            anyhow::ensure!(verdict == Some(Verdict::Withdrawn), "{outcome:?}");
        }
        stage.rogue.refuse_parties();
        trace.mails.push(sealed);
        Ok(trace)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_that_a_leader_sends_to_one_node_opens_no_mail_until_replicated() {
    run_cells("secret receipt", Role::Leader, &[Ally::Recipient], async |stage, _, random| {
        use rand::Rng as _;
        let sealed = stage.seal()?;
        let leadership = stage.rogue.become_leader(stage.branch.last).await?;
        let entry = stage.next_entry(&leadership, stage.receipt(&sealed)?)?;
        let one = stage.honest[random.gen_range(0..3)];
        leadership.send_committed(one, &entry).await?;
        stage.wait_applied(&[one], entry.block.sequence).await?;
        stage.send_rogue_vote(&entry, &stage.honest).await?;
        // The rogue also forges votes in the other members' names.
        let (vote, leaves) = stage.rogue.vote_for_entry(&entry);
        for other in stage.honest.iter().filter(|other| **other != one) {
            let name = stage.cluster.trust.view().members()[*other].key_id();
            let forged = stage.rogue.forge_vote(*vote.payload(), name);
            stage.rogue.cast_votes(&stage.cluster, one, &[(forged, leaves.clone())]).await?;
        }
        // One honest vote and the rogue's are no quorum, so the recipient can collect no token.
        let tokens = stage.obtainable_tokens(&sealed).await?;
        anyhow::ensure!(tokens.is_empty(), "{tokens:?}");
        for node in &stage.honest {
            let share_or_token =
                stage.rogue.fetch_share_or_token(&stage.cluster, *node, sealed.exchange()).await?;
            anyhow::ensure!(share_or_token.is_none(), "node {node} gives {share_or_token:?}");
            let message = party_request(stage, Method::Proof, &sealed, Ally::Recipient);
            let mut request = tonic::Request::new(message);
            request.set_timeout(std::time::Duration::from_secs(2));
            let mut client =
                fairpost_api::v1::exchange_client::ExchangeClient::new(stage.cluster.channel(*node)?);
            let share = client.get_share(request).await;
            anyhow::ensure!(share.is_err(), "node {node} gives a share: {share:?}");
        }
        drop(leadership);
        // The sender withdraws while only the node with the entry can be elected. Either verdict is valid, but only
        // one.
        let withdrawn = stage.client(stage.honest[0])?.withdraw(&stage.people.sender, &sealed).await?;
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), withdrawn.verdict)], mails: vec![sealed] })
    })
    .await;
}
