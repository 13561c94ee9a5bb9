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
    run_cells("secret receipt", Role::Contact, &[Ally::Recipient], async |setup, _, _| {
        let sealed = setup.seal()?;
        setup.rogue.set_party_handler(|_, _| async {
            Ok(ClientReply::Outcome(Outcome { state: State::Undecided.into(), ..Outcome::default() }))
        });
        let receipt = party_request(setup, Method::Redeem, &sealed, Ally::Recipient);
        let channel = setup.cluster.channel(setup.rogue.id() as usize)?;
        fairpost_tests::call(&channel, Method::Redeem, receipt.clone()).await?;
        anyhow::ensure!(setup.rogue.party_request_count() > 0, "the rogue did not get the receipt");
        let tokens = setup.obtainable_tokens(&sealed).await?;
        anyhow::ensure!(tokens.is_empty(), "{tokens:?}");
        // The sender withdraws the mail, and only then does the rogue submit the receipt.
        let mut trace = Trace::default();
        let withdraw = party_request(setup, Method::Withdraw, &sealed, Ally::Nobody);
        for node in &setup.honest {
            let withdrawn = call_until_answered(setup, *node, Method::Withdraw, &withdraw).await?;
            trace.party_verdicts.extend(
                verified_verdict(setup, &sealed, &withdrawn).map(|verdict| (sealed.exchange(), verdict)),
            );
        }
        forward_to_leader(setup, &[setup.receipt(&sealed)?]).await?;
        for node in &setup.honest {
            let outcome = call_until_answered(setup, *node, Method::Redeem, &receipt).await?;
            let verdict = verified_verdict(setup, &sealed, &outcome);
            anyhow::ensure!(verdict == Some(Verdict::Withdrawn), "{outcome:?}");
        }
        setup.rogue.refuse_parties();
        trace.mails.push(sealed);
        Ok(trace)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_receipt_that_a_leader_sends_to_one_node_opens_no_mail_until_replicated() {
    run_cells("secret receipt", Role::Leader, &[Ally::Recipient], async |setup, _, random| {
        use rand::RngExt as _;
        let sealed = setup.seal()?;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let entry = setup.next_entry(&leadership, setup.receipt(&sealed)?)?;
        let one = setup.honest[random.random_range(0..3)];
        leadership.send_committed(one, &entry).await?;
        setup.wait_applied(&[one], entry.block.sequence).await?;
        setup.send_rogue_vote(&entry, &setup.honest).await?;
        // The rogue also forges votes in the other members' names.
        let (vote, leaves) = setup.rogue.vote_for_entry(&entry);
        for other in setup.honest.iter().filter(|other| **other != one) {
            let name = setup.cluster.trust.view().members()[*other].key_id();
            let forged = setup.rogue.forge_vote(*vote.payload(), name);
            setup.rogue.cast_votes(&setup.cluster, one, &[(forged, leaves.clone())]).await?;
        }
        // One honest vote and the rogue's are no quorum, so the recipient can collect no token.
        let tokens = setup.obtainable_tokens(&sealed).await?;
        anyhow::ensure!(tokens.is_empty(), "{tokens:?}");
        for node in &setup.honest {
            let share_or_token =
                setup.rogue.fetch_share_or_token(&setup.cluster, *node, sealed.exchange()).await?;
            anyhow::ensure!(share_or_token.is_none(), "node {node} gives {share_or_token:?}");
            let message = party_request(setup, Method::Proof, &sealed, Ally::Recipient);
            let mut request = tonic::Request::new(message);
            request.set_timeout(std::time::Duration::from_secs(2));
            let mut client =
                fairpost_api::v1::exchange_client::ExchangeClient::new(setup.cluster.channel(*node)?);
            let share = client.get_share(request).await;
            anyhow::ensure!(share.is_err(), "node {node} gives a share: {share:?}");
        }
        drop(leadership);
        // The sender withdraws while only the node with the entry can be elected. Either verdict is valid, but only
        // one.
        let withdrawn = setup.client(setup.honest[0])?.withdraw(&setup.people.sender, &sealed).await?;
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), withdrawn.verdict)], mails: vec![sealed] })
    })
    .await;
}
