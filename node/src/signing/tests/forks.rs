//! Tests of a forked log, and of when a member that is alone on its branch truncates it.

use bytes::Bytes;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};

use super::cluster::{Cluster, Fault, MEMBERS, Member, commit};
use super::*;
use crate::api::peer;
use crate::consensus::state_machine_trait::{AppliedPosition, SnapshotRecords, SnapshotStager as _};
use crate::ledger::{LedgerState, MailOutcomeLookup as _};
use crate::signing::collect_signature_shares;
use crate::signing::store::{ForkedLogEntry, ReceiptArrivalRecord};

impl Cluster {
    /// These members' logs get an entry of their own with this command, in one place of the log: each group its own.
    pub(super) async fn fork(&self, groups: &[(&[usize], (u8, Verdict))]) {
        let mut ordering = self.net.ordering.lock().await;
        let before = ordering.take().unwrap_or_else(LedgerState::empty);
        let index = self.net.see(after(10));
        for (members, (number, verdict)) in groups {
            let entry = self.world.entry(0, &before, after(10), &[self.world.command(*number, *verdict)]);
            self.apply(members, index, entry).await;
        }
        *ordering = Some(self.members[0].ledger.state());
    }

    async fn apply(&self, members: &[usize], index: u64, entry: Vec<u8>) {
        let machines = self.net.machines.lock().clone();
        for member in members {
            commit(&machines[*member].0, index, entry.clone().into()).await;
        }
    }

    async fn goes_back(&self, member: usize) -> u64 {
        let mut back = self.members[member].back.clone();
        let told = tokio::time::timeout(EVENT_TIMEOUT, back.wait_for(Option::is_some));
        let told = *told.await.expect("it finds out in time").unwrap();
        told.unwrap()
    }

    fn stays(&self, member: usize) -> bool {
        self.members[member].back.borrow().is_none()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_alone_on_its_branch_truncates_to_the_checkpoint() {
    let cluster = Cluster::start().await;
    cluster.order(1, Verdict::Released).await;
    cluster.checkpoint(0..4, 1).await;
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (2, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.goes_back(3).await, 1);
    cluster.checkpoint(0..3, 2).await;
    assert!((0..3).all(|member| cluster.stays(member)) && cluster.members[3].witness.checkpoint() == 1);
    // It has voted on the second as well, and yet the log keeps what it takes to go back.
    cluster.voted(3).await;
    let done = |member: usize| cluster.members[member].witness.done_with().unwrap();
    assert_eq!((done(0), done(3)), (2, 1));
    for member in [0, 3] {
        cluster.members[member].witness.close_share().unwrap();
    }
    assert_eq!((done(0), done(3)), (2, 1), "nor does one forget it that signs nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn level_5_truncates_again_instead_of_resetting() {
    let cluster = Cluster::start().await;
    cluster.net.order(&cluster.world, cluster.world.upgrade(2, 3), Span::from_millis(0)).await;
    cluster.order(1, Verdict::Released).await;
    cluster.checkpoint(0..4, 2).await;
    cluster.members[3].ledger.record_level(FeatureLevel::FIFTH).unwrap();
    for _ in 0..2 {
        cluster.members[3].store.count_left().await.unwrap();
    }
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (2, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.goes_back(3).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_branch_decides_nothing_truncates_too() {
    for lost in [false, true] {
        let cluster = Cluster::start().await;
        cluster.order(1, Verdict::Released).await;
        cluster.checkpoint(0..4, 1).await;
        if lost {
            cluster.set(Fault::Lost, &[3]);
        }
        // The entry that member 3 gets is about what stands already.
        cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
        assert_eq!(cluster.members[3].ledger.block(2).unwrap().unwrap().leaves, []);
        if lost {
            // What comes next it can't have; and it hears no votes.
            cluster.fork(&[(&[0, 1, 2, 3], (3, Verdict::Released))]).await;
        }
        let last = cluster.members[0].ledger.state().sequence;
        cluster.checkpoint(0..3, last).await;
        cluster.set(Fault::Lost, &[]);
        assert_eq!(cluster.goes_back(3).await, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_smaller_branches_truncate() {
    let cluster = Cluster::start().await;
    // The leader that brought it about says nothing any more.
    cluster.set(Fault::Lost, &[0]);
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
    assert_eq!(cluster.goes_back(3).await, 0);
    // Who stays would have gone by now: it sees what the other does as often.
    assert!((0..3).all(|member| cluster.stays(member)));
    assert!((1..3).all(|member| cluster.members[member].witness.checkpoint() == 0), "two are no quorum");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_truncate_if_each_has_its_own_branch() {
    let cluster = Cluster::start().await;
    cluster.set(Fault::Lost, &[0]);
    let branches = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused].map(|verdict| (1, verdict));
    cluster.fork(&[(&[1], branches[0]), (&[2], branches[1]), (&[3], branches[2])]).await;
    for member in 1..MEMBERS {
        assert_eq!(cluster.goes_back(member).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_with_an_unknown_predecessor_reveals_a_fork() {
    // It names another head before it, or it comes after entries that are not here.
    for ahead in [0, 1] {
        let cluster = Cluster::start().await;
        cluster.order(1, Verdict::Released).await;
        cluster.checkpoint(0..4, 1).await;
        // In the second place of the log the others have an entry, and member 3 one that changes nothing; so what comes
        // next changes nothing there either.
        let state = cluster.members[3].ledger.state();
        let head = if ahead == 0 { Digest::of(b"another history") } else { state.head };
        let strange = LedgerState { head, sequence: state.sequence + ahead, ..state };
        let command = cluster.world.command(2, Verdict::Released);
        let entry = cluster.world.entry(0, &strange, after(10), &[command]);
        cluster.apply(&[3], 2, entry).await;
        cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released))]).await;
        assert_eq!(cluster.goes_back(3).await, 1);
        assert!((0..3).all(|member| cluster.stays(member)));
        assert_eq!(cluster.members[3].ledger.state().sequence, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflicting_snapshot_makes_a_forked_member_truncate() {
    let cluster = Cluster::start().await;
    cluster.order(1, Verdict::Released).await;
    cluster.checkpoint(0..4, 1).await;
    // What member 3 gets decides nothing, so it lacks no votes; and it hears none. What comes next the others' logs do
    // not have any more.
    cluster.set(Fault::Lost, &[3]);
    cluster.fork(&[(&[0, 1, 2], (2, Verdict::Released)), (&[3], (1, Verdict::Withdrawn))]).await;
    cluster.checkpoint(0..3, 2).await;
    cluster.set(Fault::Lost, &[]);
    let (machine, _) = cluster.net.machines.lock()[3].clone();
    let (feed, records) = SnapshotRecords::channel();
    // A snapshot's first record, the state: here of a ledger that is shorter.
    let state = [&[3][..], &LedgerState::empty().to_bytes()].concat();
    feed.try_send(Some(Bytes::from(state))).unwrap();
    let refused = machine.stage(AppliedPosition::default(), records).await.err().expect("a fork");
    assert!(refused.to_string().contains("fork detected"), "{refused}");
    assert_eq!(cluster.goes_back(3).await, 1);
    assert!((0..3).all(|member| cluster.stays(member)));
}

/// The others get one more entry than member 3, which stays for longer than it takes to find out that it must go back.
async fn leave_behind(cluster: &Cluster) {
    cluster.fork(&[(&[0, 1, 2], (1, Verdict::Released))]).await;
    let last = cluster.members[0].ledger.state().sequence;
    cluster.checkpoint(0..3, last).await;
    let late = Duration::from_millis(1500);
    let back = &mut cluster.members[3].back.clone();
    assert!(tokio::time::timeout(late, back.wait_for(Option::is_some)).await.is_err(), "it is only behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn early_votes_cause_no_truncation() {
    leave_behind(&Cluster::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn withheld_entries_and_a_false_conflict_cause_no_truncation() {
    let cluster = Cluster::start().await;
    cluster.order(2, Verdict::Released).await;
    cluster.net.contradicted.send_replace(true);
    leave_behind(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_fits_no_log_causes_no_truncation() {
    // Whether anything that is right comes after it, before member 3 is left behind.
    for more in [true, false] {
        let cluster = Cluster::start().await;
        let far = LedgerState { sequence: u64::MAX - 1, ..LedgerState::empty() };
        let entry = cluster.world.entry(0, &far, after(10), &[cluster.world.command(2, Verdict::Released)]);
        cluster.net.see(after(10));
        cluster.apply(&[0, 1, 2, 3], 1, entry).await;
        assert!(cluster.members.iter().all(|member| member.ledger.state().sequence == 0));
        if more {
            cluster.order(3, Verdict::Released).await;
        }
        leave_behind(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_checkpoint_resets_the_unsuccessful_truncations() {
    let cluster = Cluster::start().await;
    let store = &cluster.members[3].store;
    for times in 1..=3 {
        store.count_left().await.unwrap();
        assert_eq!(store.unsuccessful_truncations().unwrap(), times);
    }
    cluster.order(1, Verdict::Released).await;
    cluster.checkpoint(3..4, 1).await;
    assert_eq!((store.unsuccessful_truncations().unwrap(), store.times_left().unwrap()), (0, 3));
    store.count_left().await.unwrap();
    assert_eq!(store.unsuccessful_truncations().unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_a_truncated_fork_is_kept() {
    let cluster = Cluster::start().await;
    let exchange = cluster.order(1, Verdict::Released).await;
    let withdrawn = cluster.order(2, Verdict::Withdrawn).await;
    let Member { ledger, witness, store, .. } = &cluster.members[3];
    for exchange in [&exchange, &withdrawn] {
        cluster.certified(&[3], exchange).await;
    }
    until("a vote of each", || (0..3).all(|member| witness.newest(member).is_some())).await;
    let left = [(1, exchange), (2, withdrawn)].map(|(sequence, exchange)| ForkedLogEntry {
        block: ledger.block(sequence).unwrap().unwrap(),
        seen: after(9),
        exchanges: ledger.rounds(&exchange).unwrap(),
        openings: Vec::new(),
        commands: Vec::new(),
    });
    let number = store.number().unwrap();
    // It had heard of the receipt alone, and later.
    store.put_receipt(&exchange, &ReceiptArrivalRecord { seen: after(15), signed: None }).await.unwrap();
    store.leave(&left).await.unwrap();
    store.count_left().await.unwrap();
    ledger.undo(0, Bytes::from_static(b"position")).await.unwrap();
    assert!(ledger.exchange(&exchange).unwrap().is_none());

    // In the log that it has now it is the other way round.
    for (index, number, verdict) in [(3, 1, Verdict::Withdrawn), (4, 2, Verdict::Released)] {
        let entry =
            cluster.world.entry(0, &ledger.state(), after(11), &[cluster.world.command(number, verdict)]);
        cluster.net.see(after(11));
        cluster.apply(&[3], index, entry).await;
    }
    assert_eq!(ledger.exchange(&exchange).unwrap().unwrap().leaf.verdict, Verdict::Withdrawn);
    assert_eq!(store.receipt(&exchange).unwrap().unwrap().seen, after(9));
    for (number, exchange, verdict) in [(1, exchange, Verdict::Released), (2, withdrawn, Verdict::Withdrawn)]
    {
        let evidence = witness.evidence(&exchange).unwrap();
        assert!(evidence.contains(&cluster.world.command(number, verdict)), "{verdict}");
        let stated = asked(witness, &exchange, 2).await.unwrap();
        let certificate = stated.payload().certificate.as_ref().expect("the certificate, from before");
        certificate.check(&cluster.world.view).unwrap();
        assert_eq!(certificate.leaf().verdict, verdict);
    }
    let all = store.all_left().unwrap();
    assert!(all.len() == 2 && all.contains(&exchange) && all.contains(&withdrawn), "{all:?}");
    assert_eq!(store.left(&exchange).unwrap(), [cluster.world.command(1, Verdict::Released)]);
    assert_eq!(store.times_left().unwrap(), 1);
    let heard = store.heard().unwrap();
    assert!((0..3).all(|member| heard[&cluster.world.key(member)] >= 1), "{heard:?}");
    assert!(store.number().unwrap() > number, "it counts on");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_from_a_truncated_fork_blocks_no_statement() {
    let cluster = Cluster::start().await;
    let late = Span::from_seconds(11);
    let exchange = cluster.order_seen(1, Verdict::Withdrawn, late).await;
    let token = cluster.world.token(&exchange, Verdict::Released);
    let Member { ledger, witness, .. } = &cluster.members[1];
    // From a branch that it has left.
    ledger.put_token(&exchange, Verdict::Released, &token).await.unwrap();
    assert_eq!(witness.token(&exchange).unwrap(), None);
    assert_eq!(asked(witness, &exchange, 2).await.unwrap().payload().round, round(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_without_a_certificate_blocks_no_statement() {
    let cluster = Cluster::start().await;
    let late = Span::from_seconds(11);
    let exchange = cluster.order_seen(1, Verdict::Withdrawn, late).await;
    let Member { ledger, witness, .. } = &cluster.members[1];
    // For the verdict that stands, but by another round than the one in this log, which has no certificate.
    ledger
        .put_token(&exchange, Verdict::Withdrawn, &cluster.world.token(&exchange, Verdict::Withdrawn))
        .await
        .unwrap();
    assert_eq!(asked(witness, &exchange, 2).await.unwrap().payload().round, round(2));
    // With one away, the others need its statement.
    cluster.set(Fault::Lost, &[3]);
    cluster.open_rounds();
    for member in 0..3 {
        assert_eq!(cluster.settled(member, &exchange).await, Verdict::Withdrawn);
        cluster.certified(&[member], &exchange).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forked_member_gives_its_share_for_a_bundle() {
    for promised in [false, true] {
        let cluster = Cluster::start().await;
        let branches = [Verdict::Released, Verdict::Withdrawn].map(|verdict| (1, verdict));
        cluster.fork(&[(&[0, 1, 2], branches[0]), (&[3], branches[1])]).await;
        let exchange = cluster.world.exchange(1);
        cluster.certified(&[1, 2], &exchange).await;
        let Member { ledger, witness, store, .. } = &cluster.members[3];
        if promised {
            assert!(asked(witness, &exchange, 2).await.unwrap().payload().certificate.is_none());
        }
        // Whoever brought this about gives its share to nobody any more, so that all others' are needed.
        cluster.set(Fault::Lost, &[0]);
        cluster.set(Fault::Apart, &[3]);
        let made = cluster.token(1, &exchange).await;
        let held = store.received_bundle(&exchange).unwrap().expect("the certificate, on disk");
        assert_eq!(held.leaf().verdict, Verdict::Released);
        let stands = ledger.standing(&exchange).unwrap().unwrap();
        assert_eq!(
            (stands.verdict, stands.round),
            (Verdict::Withdrawn, VotingRound::FIRST),
            "its log stays as it is"
        );
        assert!(witness.evidence(&exchange).unwrap().contains(&cluster.world.command(1, Verdict::Released)));
        if promised {
            assert!(
                matches!(made, Err(collect_signature_shares::Error::TooFew { needed: 3, found: 2 })),
                "{made:?}"
            );
            continue;
        }
        assert_eq!(made.unwrap(), Verdict::Released);
        // Whoever gave a share on it has to state it.
        let stated = asked(witness, &exchange, 2).await.unwrap();
        let certificate = stated.payload().certificate.as_ref().expect("what was handed over");
        assert_eq!(certificate.leaf(), held.leaf());
        // It goes when the ledger drops its own; the certificate stays.
        store.drop_signed(&[exchange], 1).await.unwrap();
        assert_eq!(store.bundle_evidence(&exchange).unwrap(), []);
        assert!(store.received_bundle(&exchange).unwrap().is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_in_an_earlier_round_gives_its_share_for_a_later_bundle() {
    let cluster = Cluster::start().await;
    let Member { ledger, witness, .. } = &cluster.members[3];
    // The votes for the withdrawal come to member 3 alone.
    cluster.set(Fault::Lost, &[0, 1, 2]);
    let exchange = cluster.order(1, Verdict::Withdrawn).await;
    for member in [0, 1] {
        cluster.voted(member).await;
        witness.receive(member as u16, cluster.members[member].witness.votes(1).unwrap());
    }
    cluster.certified(&[3], &exchange).await;
    // The others have seen a receipt as well, and open a round of which member 3 never hears.
    let ClientCommand { nro, evidence, .. } = cluster.world.command(1, Verdict::Released);
    let (nrr, mut statements) = (evidence.unwrap(), Vec::new());
    for Member { witness, .. } in &cluster.members[..3] {
        witness.saw_receipt(&exchange, after(12), nro.clone(), nrr.clone()).await.unwrap();
        statements.push(asked(witness, &exchange, 2).await.unwrap());
    }
    assert!(statements.iter().all(|stated| stated.payload().certificate.is_none()));
    let opening = Command::Round(cluster.world.opening(1, &statements, &[Verdict::Released]));
    let entry = cluster.world.entry(0, &cluster.members[0].ledger.state(), after(13), &[opening]);
    cluster.net.see(after(13));
    cluster.apply(&[0, 1, 2], 2, entry).await;
    cluster.set(Fault::Lost, &[]);
    for member in [1, 2] {
        let stands = cluster.members[member].ledger.standing(&exchange).unwrap().unwrap();
        assert_eq!(stands.verdict, Verdict::Released);
    }
    cluster.certified(&[1, 2], &exchange).await;

    // Now all others' shares are needed.
    cluster.set(Fault::Lost, &[0]);
    assert_eq!(cluster.token(1, &exchange).await.unwrap(), Verdict::Released);
    let stands = ledger.standing(&exchange).unwrap().unwrap();
    assert_eq!(
        (stands.verdict, stands.round),
        (Verdict::Withdrawn, VotingRound::FIRST),
        "its log stays as it is"
    );
    let again = peer::wait_for_share_or_token(witness, exchange).await;
    assert_eq!(again.verdict, u32::from(Verdict::Released.code()), "without being handed it again");
}
