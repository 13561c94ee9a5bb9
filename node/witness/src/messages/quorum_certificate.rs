//! A quorum certificate with everything that a member needs to give its signature share, sent to a member that lacks
//! it.
//!
//! # Specification
//!
//! Votes count only against a server's own log. A Byzantine leader can permanently leave a server with a log in which
//! the others' votes do not count, yet its share may be needed for the sender to get the token that the recipient has.
//! So a collector with too few shares sends the certificate to members that have none, or one from an earlier round
//! with a different verdict (the server's `collect_signature_shares`). It adds the NRO and evidence that the leaf
//! names, and in a later round a quorum's acknowledgements. The member verifies and syncs them, and gives its share by
//! the usual rule ([`safety_rules::may_share`](crate::signing::safety_rules::may_share)), for its highest-round
//! certificate. Its ledger, votes and promises do not change.
//!
//! # Guarantees
//!
//! A Byzantine member cannot use a bundle to make an honest server break a rule:
//!
//! - A bundle is self-authenticating: a quorum of the view voted for exactly that leaf, and no other leaf of the
//!   exchange and round can have a quorum ([`QuorumCertificateBundle::new`];
//!   `a_bundle_needs_a_quorum_and_matching_evidence`).
//! - The rules do not depend on the log in which a certificate formed: they were checked with the adversary in full
//!   control of the order.
//! - A member that has promised a later round gives no share for the first, even with a bundle; one that has given a
//!   share reports the certificate in all later statements. One task writes both certificates and promises, so they
//!   cannot race (`a_forked_member_gives_its_share_for_a_bundle`).
//! - Giving one share for a certificate in the local log and another for a later round's cannot produce two tokens. If
//!   the first verdict could have got a token, its certificate would have been reported when the later round opened,
//!   and that round would have the same verdict
//!   (`a_member_in_an_earlier_round_gives_its_share_for_a_later_bundle`).
//! - Storage is bounded by what a quorum has certified, and nothing is stored if the local log gets the certificate in
//!   time.

use std::collections::BTreeSet;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::{self, QuorumCertificate};
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::signer::{SignerError, signed_by};

/// How long to wait for the local log to produce a certificate that arrived in a bundle, to avoid storing it twice.
pub const OWN_CERTIFICATE_TIMEOUT: Duration = Duration::from_millis(100);

/// Why a bundle is invalid.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the quorum certificate is invalid: {0}")]
    Certificate(#[from] vote::Error),
    #[error(
        "a quorum's votes on a mail came with the wrong evidence: it has digests {found:?}, but the votes \
         are for digests {expected:?}"
    )]
    Evidence { expected: (Digest, Option<Digest>), found: (Digest, Option<Digest>) },
    /// An acknowledgement is a duplicate, or names a different exchange, round or leaf.
    #[error(
        "member {0}'s acknowledgement that it stored the quorum's votes is invalid: it is a duplicate or \
         names a different mail, round or outcome"
    )]
    Acknowledgement(KeyId),
    #[error("invalid acknowledgement of a quorum's votes: {0}")]
    Signer(#[from] SignerError),
    #[error("{found} members have acknowledged the quorum certificate, but {needed} are required")]
    NotAcknowledged { needed: usize, found: usize },
}

/// A quorum certificate, the evidence for its leaf, and in a later round a quorum's acknowledgements.
#[derive(Clone, Debug)]
pub struct QuorumCertificateBundle {
    certificate: QuorumCertificate,
    command: ClientCommand,
    acknowledgements: Vec<Signed<QuorumCertificateAck>>,
}

impl QuorumCertificateBundle {
    /// Builds a bundle after verifying all of its parts against `view`.
    pub fn new(
        view: &View,
        certificate: QuorumCertificate,
        nro: Vec<u8>,
        evidence: Option<Vec<u8>>,
        acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    ) -> Result<Self, Error> {
        certificate.check(view)?;
        let leaf = *certificate.leaf();
        let expected = (leaf.nro, leaf.evidence);
        let found = (Digest::of(&nro), evidence.as_deref().map(Digest::of));
        if expected != found {
            return Err(Error::Evidence { expected, found });
        }
        let expected = (leaf.exchange, leaf.round, leaf.hash());
        let mut members = BTreeSet::new();
        for signed in &acknowledgements {
            let (acknowledgement, signer) = (signed.payload(), *signed.signer());
            if (acknowledgement.exchange, acknowledgement.round, acknowledgement.leaf) != expected {
                return Err(Error::Acknowledgement(signer));
            }
            let index = signed_by(view, signed)?;
            if !members.insert(index) {
                return Err(Error::Acknowledgement(signer));
            }
        }
        let (needed, found) = (view.quorum().q(), members.len());
        if leaf.round > VotingRound::FIRST && found < needed {
            return Err(Error::NotAcknowledged { needed, found });
        }
        let command = ClientCommand { verdict: leaf.verdict, nro, evidence };
        Ok(Self { certificate, command, acknowledgements })
    }

    pub const fn leaf(&self) -> &Leaf {
        self.certificate.leaf()
    }

    pub const fn certificate(&self) -> &QuorumCertificate {
        &self.certificate
    }

    /// The NRO and the evidence that the leaf names.
    pub const fn command(&self) -> &ClientCommand {
        &self.command
    }

    pub fn acknowledgements(&self) -> &[Signed<QuorumCertificateAck>] {
        &self.acknowledgements
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;

    use super::*;
    use crate::testing::{TestSigners, after};

    #[test]
    fn a_bundle_needs_a_quorum_and_matching_evidence() {
        let world = TestSigners::new();
        let command = world.command(1, Verdict::Released);
        let (nro, evidence) = (command.nro, command.evidence.unwrap());
        let leaf = world.leaf(1, Verdict::Released, after(10));
        let bundle = |leaf, voters: &[usize], evidence: &[u8], acknowledgements| {
            let certificate = world.certificate(leaf, voters);
            QuorumCertificateBundle::new(
                &world.view,
                certificate,
                nro.clone(),
                Some(evidence.to_vec()),
                acknowledgements,
            )
        };
        assert_eq!(*bundle(leaf, &[0, 1, 3], &evidence, vec![]).unwrap().leaf(), leaf);
        let few = bundle(leaf, &[0, 1], &evidence, vec![]);
        assert!(matches!(few, Err(Error::Certificate(_))), "{few:?}");
        let other = bundle(leaf, &[0, 1, 3], b"another receipt", vec![]);
        assert!(matches!(other, Err(Error::Evidence { .. })), "{other:?}");

        // A share names no round, so a later round's bundle needs a quorum's acknowledgements.
        let later_leaf = Leaf { round: VotingRound::new(2).unwrap(), ..leaf };
        let acknowledgements = |members: &[usize], leaf: Leaf| -> Vec<Signed<QuorumCertificateAck>> {
            let sign =
                |member: &usize| world.acknowledgement(*member, &later_leaf, |ack| ack.leaf = leaf.hash());
            members.iter().map(sign).collect()
        };
        assert!(bundle(later_leaf, &[0, 1, 3], &evidence, acknowledgements(&[0, 2, 3], later_leaf)).is_ok());
        let few = bundle(later_leaf, &[0, 1, 3], &evidence, acknowledgements(&[0, 2], later_leaf));
        assert!(matches!(few, Err(Error::NotAcknowledged { needed: 3, found: 2 })), "{few:?}");
        for wrong in [acknowledgements(&[0, 2, 2], later_leaf), acknowledgements(&[0, 2, 3], leaf)] {
            let wrong = bundle(later_leaf, &[0, 1, 3], &evidence, wrong);
            assert!(matches!(wrong, Err(Error::Acknowledgement(_))), "{wrong:?}");
        }
    }
}
