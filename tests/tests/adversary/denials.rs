//! Tests that a Byzantine contact cannot keep a verdict or a proof from the parties by withholding or falsifying its
//! responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_api::v1::{Outcome, ProofParts, ShareParts, State};
use fairpost_proto::evidence::{MailReference, Refusal};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_tests::rogue::{ClientCall, ClientReply};
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{get_proof, open, prove, test_mail};
use futures::future::pending;
use rand::seq::SliceRandom as _;
use tonic::Status;

use crate::cell::{Ally, Role, Trace, run_cells};

/// A false response that the rogue gives to parties.
#[derive(Clone, Copy, Debug)]
enum Lie {
    /// There is no verdict.
    Undecided,
    /// An invented token.
    WrongToken,
    /// The valid token of another exchange.
    OtherToken,
    /// The right token, labelled with another verdict.
    OtherVerdict,
    /// A proof with a refusal in place of the receipt.
    OtherEvidence,
    /// The verdict Refused, with a refusal that the recipient has signed for the rogue, and the token of the release.
    OtherSide,
    /// A quorum certificate with one vote, from an epoch that never existed.
    OldView,
    /// The rogue's signature share for another verdict.
    WrongShare,
    /// The request is denied.
    Rejects,
    /// No response.
    Silent,
}

const LIES: [Lie; 10] = [
    Lie::Undecided,
    Lie::WrongToken,
    Lie::OtherToken,
    Lie::OtherVerdict,
    Lie::OtherEvidence,
    Lie::OtherSide,
    Lie::OldView,
    Lie::WrongShare,
    Lie::Rejects,
    Lie::Silent,
];

/// The data from which the rogue builds its false responses.
struct Material {
    /// The proof of the exchange that the rogue lies about.
    parts: ProofParts,
    /// The proof of another exchange.
    other: ProofParts,
    refusal: Vec<u8>,
    foreign_certificate: Vec<u8>,
    share: Vec<u8>,
}

fn false_reply(lie: Lie, method: ClientCall, material: &Material) -> Result<ClientReply, Status> {
    let ProofParts { state, nro, evidence, certificate, token } = material.parts.clone();
    let parts = match lie {
        Lie::Undecided | Lie::Silent if matches!(method, ClientCall::Proof | ClientCall::Share) => {
            return Err(Status::failed_precondition("the exchange is undecided"));
        }
        Lie::Undecided | Lie::Silent => {
            return Ok(ClientReply::Outcome(Outcome {
                state: State::Undecided.into(),
                ..Outcome::default()
            }));
        }
        Lie::Rejects => return Err(Status::permission_denied("it is none of your business")),
        Lie::WrongToken => ProofParts { token: vec![7; 96], state, nro, evidence, certificate },
        Lie::OtherToken => {
            ProofParts { token: material.other.token.clone(), state, nro, evidence, certificate }
        }
        Lie::OtherVerdict => ProofParts { state: State::Withdrawn.into(), token, nro, evidence, certificate },
        Lie::OtherEvidence => {
            ProofParts { evidence: material.refusal.clone(), state, nro, certificate, token }
        }
        Lie::OtherSide => {
            let (state, evidence) = (State::Refused.into(), material.refusal.clone());
            ProofParts { state, evidence, nro, certificate, token }
        }
        Lie::OldView => {
            ProofParts { certificate: material.foreign_certificate.clone(), state, nro, evidence, token }
        }
        Lie::WrongShare => ProofParts { token: vec![0xff; 96], state, nro, evidence, certificate },
    };
    let ProofParts { state, nro, evidence, certificate, token } = parts;
    Ok(match method {
        ClientCall::Proof => ClientReply::Proof(ProofParts { state, nro, evidence, certificate, token }),
        ClientCall::Share => ClientReply::Share(ShareParts {
            state,
            nro,
            evidence,
            certificate,
            share: material.share.clone(),
        }),
        _ => ClientReply::Outcome(Outcome { state, token, evidence, ..Outcome::default() }),
    })
}

/// Forges a quorum certificate of another epoch, with only the rogue's vote.
fn forge_foreign_certificate(setup: &RogueCluster, leaf: Leaf) -> Vec<u8> {
    let vote = Vote {
        cluster: setup.cluster.trust.cluster(),
        epoch: 7,
        sequence: 1,
        log_size: 1,
        log_root: Digest::of(b"a log of long ago"),
        ballot: fairpost_proto::merkle::root(&[leaf.hash()]),
        number: 1,
    };
    let vote = setup.rogue.sign_vote(vote);
    QuorumCertificate::new(leaf, vec![(vote, fairpost_proto::merkle::inclusion(&[leaf.hash()], 0).unwrap())])
        .to_bytes()
}

/// Checks that parties who ask the rogue first still get the true verdict and its proof.
async fn lie_to(setup: &mut RogueCluster, ally: Ally, lies: &[Lie]) -> anyhow::Result<Trace> {
    let (rogue_index, mut trace) = (setup.rogue.id() as usize, Trace::default());
    let (id, honest) = (setup.cluster.trust.cluster(), setup.honest[0]);
    for lie in lies {
        // The recipient opens the mail through an honest node, and the rogue then lies to the sender. Without an ally,
        // it lies to both.
        let mut sealed = setup.seal()?;
        anyhow::ensure!(
            open(&setup.client(honest)?, &setup.people, &mut sealed).await? == test_mail(),
            "the opened mail differs from the original"
        );
        trace.party_verdicts.push((sealed.exchange(), Verdict::Released));
        let channel = setup.cluster.channel(honest)?;
        let parts = get_proof(&channel, id, &setup.people.sender, sealed.nro()).await?;
        let other = get_proof(&channel, id, &setup.people.sender, setup.earlier_mail.nro()).await?;
        let refusal = setup.people.recipient.sign(Refusal(MailReference::to(sealed.nro())))?;
        let leaf = Leaf {
            exchange: sealed.exchange(),
            round: VotingRound::FIRST,
            verdict: Verdict::Released,
            time: fairpost::now(),
            nro: sealed.nro().digest(),
            evidence: Some(Digest::of(&parts.evidence)),
        };
        let share = setup.rogue.key_share().share(Verdict::Withdrawn, sealed.exchange()).to_bytes().to_vec();
        let refusal = refusal.bytes().to_vec();
        let material = Arc::new(Material {
            parts,
            other,
            refusal,
            foreign_certificate: forge_foreign_certificate(setup, leaf),
            share,
        });
        let (lie, call_count) = (*lie, Arc::new(AtomicUsize::new(0)));
        let handler_count = Arc::clone(&call_count);
        setup.rogue.set_party_handler(move |method, _| {
            handler_count.fetch_add(1, Ordering::Relaxed);
            let material = Arc::clone(&material);
            async move {
                if matches!(lie, Lie::Silent) {
                    return pending().await;
                }
                false_reply(lie, method, &material)
            }
        });
        let client = setup.client(rogue_index)?;
        let report = prove(&client, &setup.people, &mut sealed).await;
        let report =
            report.map_err(|error| error.context(format!("the sender's proof, with the lie {lie:?}")))?;
        anyhow::ensure!(report.verdict == Verdict::Released, "{lie:?}: {}", report.verdict);
        let status = setup.client(rogue_index)?.status(&setup.people.sender, &sealed).await?;
        let status = status.map(|outcome| outcome.verdict);
        anyhow::ensure!(status == Some(Verdict::Released), "{lie:?}: {status:?}");
        if ally == Ally::Nobody {
            let mut fresh = setup.seal()?;
            let opened = open(&setup.client(rogue_index)?, &setup.people, &mut fresh).await?;
            anyhow::ensure!(opened == test_mail(), "{lie:?}: the opened mail differs from the original");
            trace.party_verdicts.push((fresh.exchange(), Verdict::Released));
            trace.mails.push(fresh);
        }
        anyhow::ensure!(call_count.load(Ordering::Relaxed) > 0, "{lie:?}: the rogue was never asked");
        trace.mails.push(sealed);
    }
    setup.rogue.refuse_parties();
    Ok(trace)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn a_lying_contact_cannot_withhold_a_verdict_or_proof() {
    run_cells("denials", Role::Contact, &[Ally::Nobody, Ally::Recipient], async |setup, ally, random| {
        let mut lies = LIES;
        lies.shuffle(random);
        Box::pin(lie_to(setup, ally, &lies)).await
    })
    .await;
}
