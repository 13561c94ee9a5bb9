//! Tests which reconfigurations a cluster accepts, and whose approval they require.

use super::*;
use crate::cluster::cluster_config::{Member, Parameters};
use crate::cluster::epoch;
use crate::crypto::threshold_signing::{KeyShare, combine, deal};
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;

fn key(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

fn member(number: u8) -> Member {
    Member {
        name: format!("server-{number}"),
        address: format!("server-{number}.example.net:7443"),
        identity: key(number).verifying_key(),
    }
}

/// A configuration with these members, in which two of the operators 41 to 43 must approve.
fn draft(members: &[u8], faults: usize) -> ProposedClusterConfig {
    ProposedClusterConfig {
        members: members.iter().map(|number| member(*number)).collect(),
        faults,
        operators: [41, 42, 43].map(|seed| key(seed).verifying_key()).to_vec(),
        agreeing: 2,
        anchors: vec![],
        auditors: vec![],
        parameters: Parameters::default(),
    }
}

struct Cluster {
    trust: Trust,
    shares: Vec<KeyShare>,
}

impl Cluster {
    fn new(name: &str, draft: ProposedClusterConfig) -> Self {
        let quorum = crate::encoding::quorum::Quorum::new(draft.members.len(), draft.faults).unwrap();
        let (commitment, shares) = deal(quorum.q(), quorum.n(), &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
        let genesis = View::genesis(name, draft.with(commitment)).unwrap();
        let token = sign(&shares, &genesis);
        Self { trust: Trust::new(genesis, token).unwrap(), shares }
    }

    fn four() -> Self {
        Self::new("four", draft(&[1, 2, 3, 4], 1))
    }

    fn change(&self, next: ProposedClusterConfig) -> Result<Change, Error> {
        Change::new(&self.trust, next, expiry())
    }

    /// The trust after a change that keeps the members and their key shares.
    fn trust_after(&self, change: &Change) -> Trust {
        let commitment = self.trust.view().constitution().commitment.clone();
        let view = change.view(&self.trust, commitment, 5, Digest::of(b"log")).unwrap();
        let token = sign(&self.shares, &view);
        let mut trust = self.trust.clone();
        trust.extend(view, token).unwrap();
        trust
    }
}

fn sign(shares: &[KeyShare], view: &View) -> crate::crypto::threshold_signing::Token {
    let shares: Vec<_> =
        (0..).zip(shares).map(|(index, share)| (index, share.sign(&view.message()))).collect();
    combine(view.quorum().q(), &shares).unwrap()
}

fn expiry() -> Timestamp {
    Timestamp::from_seconds(1_800_000_000).unwrap()
}

fn approved(cluster: &Cluster, change: &Change, operators: &[u8]) -> ApprovedChange {
    let mut approved = ApprovedChange::new(change.clone());
    operators.iter().for_each(|seed| approved.approve(&cluster.trust, &key(*seed)).unwrap());
    approved
}

#[test]
fn a_change_needs_the_views_approval_threshold() {
    let cluster = Cluster::four();
    // The next view has other operators, whose approval is not needed.
    let next = ProposedClusterConfig {
        operators: vec![key(44).verifying_key()],
        agreeing: 1,
        ..draft(&[1, 2, 3, 4], 1)
    };
    let change = cluster.change(next).unwrap();
    for operators in [&[][..], &[41], &[42, 42]] {
        let error = approved(&cluster, &change, operators).agreed(&cluster.trust).unwrap_err();
        assert!(matches!(error, Error::TooFew { expected: 2, found } if found < 2), "{error}");
    }
    for operators in [&[41, 42][..], &[43, 41], &[43, 42, 41]] {
        let approved = approved(&cluster, &change, operators);
        assert_eq!(approved.agreed(&cluster.trust).unwrap().digest(), change.digest());
        assert_eq!(ApprovedChange::parse(&approved.to_bytes()).unwrap().to_bytes(), approved.to_bytes());
    }
    for stranger in [44, 1] {
        let error = ApprovedChange::new(change.clone()).approve(&cluster.trust, &key(stranger)).unwrap_err();
        assert!(matches!(error, Error::Stranger { expected: 3, .. }), "{error}");
    }
    // Separately approved copies can be merged.
    let mut one = approved(&cluster, &change, &[41]);
    one.merge(approved(&cluster, &change, &[43])).unwrap();
    one.agreed(&cluster.trust).unwrap();
    assert_eq!(one.approvers().count(), 2);
    let other = cluster.change(draft(&[1, 2, 3, 4], 1)).unwrap();
    let error = one.merge(approved(&cluster, &other, &[42])).unwrap_err();
    assert!(matches!(error, Error::Other { expected, .. } if expected == change.digest()), "{error}");
}

#[test]
fn members_decide_where_there_are_no_operators() {
    let cluster = Cluster::new(
        "alone",
        ProposedClusterConfig { operators: vec![], agreeing: 0, ..draft(&[1, 2, 3, 4], 1) },
    );
    let change = cluster.change(draft(&[1, 2, 3, 5], 1)).unwrap();
    let error = approved(&cluster, &change, &[1, 4]).agreed(&cluster.trust).unwrap_err();
    assert!(matches!(error, Error::TooFew { expected: 3, found: 2 }), "{error}");
    approved(&cluster, &change, &[1, 4, 2]).agreed(&cluster.trust).unwrap();
    let error = ApprovedChange::new(change).approve(&cluster.trust, &key(5)).unwrap_err();
    assert!(matches!(error, Error::Stranger { expected: 4, .. }), "{error}");
}

#[test]
fn a_quorum_of_the_old_members_stays() {
    let four = Cluster::four();
    for (members, faults) in [
        (&[1, 2, 3, 4][..], 1),
        (&[2, 3, 4, 5], 1),
        (&[1, 2, 3, 4, 5, 6, 7], 2),
        (&[1, 2, 4], 0),
        (&[1, 3, 4, 8, 9], 1),
    ] {
        four.change(draft(members, faults)).unwrap();
    }
    for members in [&[1, 2, 5, 6][..], &[1, 2], &[5, 6, 7, 8]] {
        let error = four.change(draft(members, 0)).unwrap_err();
        assert!(matches!(error, Error::Staying { needed: 3, found } if found < 3), "{error}");
    }
    // A member is identified by its key, not by its name.
    let change_first_member = |change: &dyn Fn(&mut Member)| {
        let mut next = draft(&[1, 2, 3, 5], 1);
        change(&mut next.members[0]);
        four.change(next)
    };
    change_first_member(&|member| member.name = "server-0".into()).unwrap();
    let error = change_first_member(&|member| member.identity = key(9).verifying_key()).unwrap_err();
    assert!(matches!(error, Error::Staying { needed: 3, found: 2 }), "{error}");
}

#[test]
fn a_change_is_good_for_one_view_only() {
    let cluster = Cluster::four();
    let change = cluster.change(draft(&[1, 2, 3, 4], 1)).unwrap();
    let agreed = approved(&cluster, &change, &[41, 42]);
    change.check_now(&cluster.trust, expiry()).unwrap();
    let trust_after = cluster.trust_after(&change);
    // The approvals still verify, but the change can't start again.
    agreed.agreed(&trust_after).unwrap();
    let error = change.check_now(&trust_after, expiry()).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 2, found: 1 }), "{error}");
    let second = Change::new(&trust_after, draft(&[1, 2, 3, 4], 1), expiry()).unwrap();
    assert_eq!(second.epoch(), 2);
    // A change is refused if the cluster does not have the view that it is based on.
    let error = second.check(&cluster.trust).unwrap_err();
    assert!(matches!(error, Error::View { epoch: 1, .. }), "{error}");
    let other = Cluster::new("other", draft(&[1, 2, 3, 4], 1));
    let error = agreed.agreed(&other.trust).unwrap_err();
    assert!(matches!(error, Error::Cluster { expected, .. } if expected == other.trust.cluster()), "{error}");
}

#[test]
fn an_expired_change_is_refused() {
    let cluster = Cluster::four();
    let change = cluster.change(draft(&[1, 2, 3, 4], 1)).unwrap();
    assert_eq!(change.until(), expiry());
    let check_at = |millis| change.check_now(&cluster.trust, Timestamp::from_millis(millis).unwrap());
    check_at(expiry().millis() + 999).unwrap();
    let error = check_at(expiry().millis() + 1000).unwrap_err();
    assert!(matches!(error, Error::Late { until, .. } if until == expiry()), "{error}");
}

#[test]
fn a_change_may_have_any_known_level() {
    let cluster = Cluster::four();
    let check_level = |feature_level| {
        let parameters = Parameters { feature_level, ..Parameters::default() };
        let change = cluster.change(ProposedClusterConfig { parameters, ..draft(&[1, 2, 3, 4], 1) }).unwrap();
        change.check_now(&cluster.trust, expiry())
    };
    (1..=5).for_each(|level| check_level(level).unwrap());
    let error = check_level(6).unwrap_err();
    assert!(matches!(error, Error::Unknown { found: 6 }), "{error}");
}

#[test]
fn the_next_view_has_the_same_cluster_and_key() {
    let cluster = Cluster::four();
    let change = cluster.change(draft(&[2, 3, 4, 5], 1)).unwrap();
    let commitment = cluster.trust.view().constitution().commitment.clone();
    let view = change.view(&cluster.trust, commitment, 5, Digest::of(b"log")).unwrap();
    assert_eq!((view.cluster(), view.epoch()), (cluster.trust.cluster(), 1));
    assert_eq!(view.public_key(), cluster.trust.public_key());
    assert_eq!(view.members(), change.next().members());
    let (foreign, _) = deal(3, 4, &mut ChaCha20Rng::seed_from_u64(2)).unwrap();
    let error = change.view(&cluster.trust, foreign, 5, Digest::of(b"log")).unwrap_err();
    assert!(
        matches!(error, Error::Key { expected, .. } if expected == cluster.trust.public_key()),
        "{error}"
    );
}

#[test]
fn mails_from_before_a_disaster_stay_undecided() {
    let cluster = Cluster::four();
    let loss = Timestamp::from_seconds(1_700_000_000).unwrap();
    let skew = cluster.trust.view().parameters().skew;
    let change = Change::after_loss(&cluster.trust, draft(&[1, 2, 3, 4], 1), expiry(), loss).unwrap();
    let frozen = change.frozen_until(&cluster.trust).unwrap().unwrap();
    assert!(frozen >= loss.plus(skew).plus(skew) && frozen.millis().is_multiple_of(1000), "{frozen}");

    // The new members sign the view, which names no previous log.
    let commitment = cluster.trust.view().constitution().commitment.clone();
    let view = change.view_after_loss(&cluster.trust, commitment).unwrap();
    let mut trust = cluster.trust.clone();
    trust.extend(view.clone(), sign(&cluster.shares, &view)).unwrap();
    let start_time = |change: &Change, operators: &[u8]| {
        epoch::begins(&trust, &approved(&cluster, change, operators).to_bytes())
    };
    assert_eq!(start_time(&change, &[41, 42]).unwrap(), frozen);
    assert!(matches!(start_time(&change, &[41]), Err(epoch::Error::Change(_))));
    // Only the recovery that led to this view proves its start time: no ordinary change, and no other recovery.
    let ordinary = cluster.change(draft(&[1, 2, 3, 4], 1)).unwrap();
    assert_eq!(ordinary.frozen_until(&cluster.trust).unwrap(), None);
    assert!(matches!(start_time(&ordinary, &[41, 42]), Err(epoch::Error::NoLoss)));
    let other = Change::after_loss(&cluster.trust, draft(&[1, 2, 3, 5], 1), expiry(), loss).unwrap();
    assert!(matches!(start_time(&other, &[41, 42]), Err(epoch::Error::NoLoss)));
    // A key refresh has the same members, but is not the recovery.
    let commitment = view.constitution().commitment.clone();
    let refresh = ordinary.view(&cluster.trust, commitment, 1, Digest::of(b"log")).unwrap();
    let mut abandoned = cluster.trust.clone();
    abandoned.extend(refresh.clone(), sign(&cluster.shares, &refresh)).unwrap();
    assert!(ordinary.leads_to(&abandoned) && !change.leads_to(&abandoned));
}

#[test]
fn a_change_parses_from_its_bytes() {
    let change = Cluster::four().change(draft(&[1, 2, 3, 5], 1)).unwrap();
    assert_eq!(Change::parse(change.bytes()).unwrap().digest(), change.digest());
}

#[test]
fn members_and_strangers_are_no_operators() {
    let cluster = Cluster::four();
    let key_ids = [41, 43, 1, 44].map(|seed| crate::crypto::cert_chain::key_id(&key(seed).verifying_key()));
    assert_eq!(key_ids.map(|key_id| cluster.trust.view().is_operator(key_id)), [true, true, false, false]);
}
