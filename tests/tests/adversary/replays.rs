//! Tests that a Byzantine member gains nothing by replaying requests, votes, election grants or log entries.

use fairpost_node::consensus::message::{AppendRequest, AppendResponse};
use fairpost_node::consensus::transport::Error;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::rogue::append;
use fairpost_tests::{call, open, request, sign_request};

use crate::cell::{Ally, Role, Trace, call_until_answered, party_request, run_cells, verified_verdict};

#[tokio::test(flavor = "multi_thread")]
async fn a_request_replayed_by_a_contact_has_no_further_effect() {
    run_cells("replays", Role::Contact, &[Ally::Nobody], async |setup, _, _| {
        let (sealed, other) = (setup.seal()?, setup.seal()?);
        let mut trace = Trace::default();
        let (receipt, withdrawal) = (
            party_request(setup, Method::Redeem, &sealed, Ally::Nobody),
            party_request(setup, Method::Withdraw, &other, Ally::Nobody),
        );
        for node in setup.honest.iter().chain(&setup.honest) {
            let channel = setup.cluster.channel(*node)?;
            // A replayed request gets the same verdict.
            for (method, message, mail, verdict) in [
                (Method::Redeem, &receipt, &sealed, Verdict::Released),
                (Method::Withdraw, &withdrawal, &other, Verdict::Withdrawn),
            ] {
                let outcome = call_until_answered(setup, *node, method, message).await?;
                anyhow::ensure!(verified_verdict(setup, mail, &outcome) == Some(verdict), "{outcome:?}");
                trace.party_verdicts.push((mail.exchange(), verdict));
                // The request is rejected for another method, and with another exchange's NRO.
                let wrong = if method == Method::Redeem { Method::Refuse } else { Method::Redeem };
                anyhow::ensure!(
                    call(&channel, wrong, message.clone()).await.is_err(),
                    "{method} for {wrong}"
                );
            }
            for message in [&receipt, &withdrawal] {
                let mut mixed = message.clone();
                mixed.nro = setup.earlier_mail.nro().bytes().to_vec();
                anyhow::ensure!(
                    call(&channel, Method::Redeem, mixed).await.is_err(),
                    "a request with another NRO was accepted"
                );
            }
            // A request that is dated half an hour before or after now is rejected.
            let third = setup.seal()?;
            for is_past in [true, false] {
                let mut payload = request(setup.cluster.trust.cluster(), Method::Status, third.nro(), None);
                let half_hour = Span::from_seconds(1800);
                payload.time = if is_past {
                    fairpost_proto::ids::Timestamp::from_millis(payload.time.millis() - half_hour.millis())
                        .unwrap()
                } else {
                    payload.time.plus(half_hour)
                };
                let message = sign_request(&setup.people.sender, payload, third.nro().bytes(), None)?;
                anyhow::ensure!(
                    call(&channel, Method::Status, message).await.is_err(),
                    "a request outside its time window was accepted"
                );
            }
        }
        trace.mails.extend([sealed, other]);
        Ok(trace)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn votes_and_shares_count_only_once_when_replayed() {
    run_cells("replays", Role::Follower, &[Ally::Recipient], async |setup, _, _| {
        let (rogue, cluster) = (&setup.rogue, &setup.cluster);
        let mut first = setup.seal()?;
        open(&setup.client(setup.honest[0])?, &setup.people, &mut first).await?;
        // The rogue replays every member's votes to every member, also with other bitmaps of leaves.
        let sequence = cluster.status(setup.honest[0]).await?.sequence;
        for sequence in 1..=sequence {
            for from in &setup.honest {
                let Ok((vote, leaves)) = rogue.fetch_vote(cluster, *from, sequence).await else { continue };
                let replayed = vec![(vote.clone(), leaves), (vote.clone(), vec![0]), (vote, vec![0xff])];
                for to in &setup.honest {
                    rogue.cast_votes(cluster, *to, &replayed).await?;
                }
            }
        }
        // It gives its share for the released mail as a share for the undecided one.
        let sealed = setup.seal()?;
        let old_share = rogue.key_share().share(Verdict::Released, first.exchange()).to_bytes().to_vec();
        rogue.set_share_handler(move |_, _| Some((Verdict::Released, old_share.clone())));
        // It acknowledges the first exchange's leaf, also as if it were the second's.
        let leaf = Leaf {
            exchange: first.exchange(),
            round: VotingRound::new(2).unwrap(),
            verdict: Verdict::Released,
            time: fairpost::now(),
            nro: first.nro().digest(),
            evidence: Some(sealed.nro().digest()),
        };
        for node in &setup.honest {
            for leaf in [leaf, Leaf { exchange: sealed.exchange(), ..leaf }] {
                rogue.acknowledge(cluster, *node, &leaf).await?;
                rogue.acknowledge(cluster, *node, &leaf).await?;
            }
        }
        anyhow::ensure!(
            setup.obtainable_tokens(&sealed).await?.is_empty(),
            "a mail that nobody accepted has a token"
        );
        let withdraw = party_request(setup, Method::Withdraw, &sealed, Ally::Nobody);
        let withdrawn = call_until_answered(setup, setup.honest[1], Method::Withdraw, &withdraw).await?;
        let verdict = verified_verdict(setup, &sealed, &withdrawn);
        anyhow::ensure!(verdict == Some(Verdict::Withdrawn), "{withdrawn:?}");
        Ok(Trace {
            party_verdicts: vec![(sealed.exchange(), Verdict::Withdrawn)],
            mails: vec![first, sealed],
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn grants_and_entries_replayed_by_a_deposed_leader_win_no_follower() {
    run_cells("replays", Role::Leader, &[Ally::Nobody], async |setup, _, _| {
        let sealed = setup.seal()?;
        let old_leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let old_entry = setup.next_entry(&old_leadership, setup.receipt(&sealed)?)?;
        for node in &setup.honest {
            old_leadership.send_committed(*node, &old_entry).await?;
        }
        setup.wait_for_token(&sealed).await?;
        let (vote, grants) = (old_leadership.vote, old_leadership.grants.clone());
        drop(old_leadership);
        // An honest member is the leader by now.
        let leader = setup.cluster.leader_among(&setup.honest).await?;
        let term = setup.cluster.status(leader).await?.term;
        anyhow::ensure!(term > vote.leader_id.term, "term {term}");
        let later = setup.seal()?;
        let next = setup.branch.clone().append(
            &setup.rogue.identity,
            vote.leader_id,
            fairpost::now(),
            &[setup.withdrawal(&later)?],
        )?;
        for (entries, before) in [
            (vec![], None),
            (vec![old_entry.entry.clone()], Some(old_entry.prev_log_id)),
            (vec![next.entry.clone()], Some(next.prev_log_id)),
        ] {
            let replayed =
                AppendRequest { vote, prev_log_id: before, entries, leader_commit: Some(next.id()) };
            for node in &setup.honest {
                let response = append(&setup.rogue.transport, *node as u64, &replayed, grants.clone()).await;
                anyhow::ensure!(
                    matches!(response, Ok(AppendResponse::HigherVote(_)) | Err(Error::Refused(_))),
                    "node {node}: {response:?}"
                );
            }
        }
        anyhow::ensure!(
            setup.obtainable_tokens(&later).await?.is_empty(),
            "a mail that nobody withdrew has a token"
        );
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), Verdict::Released)], mails: vec![sealed, later] })
    })
    .await;
}
