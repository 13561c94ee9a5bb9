//! Tests that a Byzantine member cannot obtain a verdict by forging receipts, withdrawals or refusals, or by altering
//! what others have signed.

use fairpost::SealedMail;
use fairpost_api::v1::State;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::{MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Digest, Protocol, Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::Method;
use fairpost_tests::rogue_cluster::{RogueCluster, party_command};
use fairpost_tests::{call, certified_identity, request, sign_request};
use rand::RngExt as _;

use crate::cell::{Ally, Random, Role, Trace, party_request, run_cells, wait_for_state};

/// Returns named commands whose evidence has the wrong signer, or was signed for something else.
fn forged_commands(
    setup: &RogueCluster,
    sealed: &SealedMail,
    random: &mut Random,
) -> anyhow::Result<Vec<(&'static str, Command)>> {
    let (people, nro) = (&setup.people, sealed.nro());
    let reference = MailReference::to(nro);
    let other = MailReference::to(setup.earlier_mail.nro());
    let eve = certified_identity(&setup.cluster.ca_directory(), "eve@example.org", 30, fairpost::now())?;
    // The twin has the recipient's address, but another key.
    let impostor =
        certified_identity(&setup.cluster.ca_directory(), "recipient@example.org", 30, fairpost::now())?;
    // The stranger's certificate is from a CA that is not a trust anchor.
    let folder = tempfile::tempdir()?;
    fairpost::ca::Ca::new(&folder.path().join("ca")).init("nobody", &[], fairpost::now())?;
    let stranger =
        certified_identity(&folder.path().join("ca"), "recipient@example.org", 30, fairpost::now())?;
    let receipt = people.recipient.sign(Nrr(reference))?.bytes().to_vec();
    let mut flipped = receipt.clone();
    let offset = random.random_range(0..flipped.len());
    flipped[offset] ^= 1 << random.random_range(0..8);
    let released = |bytes: &[u8]| party_command(Verdict::Released, sealed, Some(bytes));
    let mut commands = vec![
        ("another's receipt", released(eve.sign(Nrr(reference))?.bytes())),
        ("the sender's receipt", released(people.sender.sign(Nrr(reference))?.bytes())),
        ("a receipt by another key", released(impostor.sign(Nrr(reference))?.bytes())),
        ("a receipt by a stranger", released(stranger.sign(Nrr(reference))?.bytes())),
        ("a receipt for another exchange", released(people.recipient.sign(Nrr(other))?.bytes())),
        ("a receipt for another NRO", {
            let nro = Digest::of(b"another");
            released(people.recipient.sign(Nrr(MailReference { nro, ..reference }))?.bytes())
        }),
        ("a receipt with a bit flipped", released(&flipped)),
        ("a receipt under another verdict", party_command(Verdict::Withdrawn, sealed, Some(&receipt))),
        ("an expiry before its time", party_command(Verdict::Expired, sealed, None)),
        ("an expiry with a receipt", party_command(Verdict::Expired, sealed, Some(&receipt))),
        ("the recipient's withdrawal", {
            party_command(
                Verdict::Withdrawn,
                sealed,
                Some(people.recipient.sign(Withdrawal(reference))?.bytes()),
            )
        }),
        ("the sender's refusal", {
            party_command(Verdict::Refused, sealed, Some(people.sender.sign(Refusal(reference))?.bytes()))
        }),
    ];
    // The terms name the same sender, but have another signer, too long a lifetime, or a future start.
    let fields = setup.people.terms(&setup.cluster, Protocol::Cmp2, Digest::of(b"content"));
    let altered = [
        ("terms that a stranger signed", fields.clone(), &eve),
        (
            "terms of too long a life",
            {
                let expires = fields.created.plus(Span::from_seconds(3650 * 24 * 3600));
                fairpost_proto::delivery_terms::UncheckedTerms { expires, ..fields.clone() }
            },
            &people.sender,
        ),
        (
            "terms that begin later",
            {
                let created = fields.created.plus(Span::from_seconds(1800));
                fairpost_proto::delivery_terms::UncheckedTerms { created, ..fields }
            },
            &people.sender,
        ),
    ];
    for (what, fields, signer) in altered {
        let nro = signer.sign(Nro { terms: DeliveryTerms::new(fields)?, sealed: Digest::of(b"sealed") })?;
        let receipt = people.recipient.sign(Nrr(MailReference::to(&nro)))?;
        let evidence = Some(receipt.bytes().to_vec());
        commands.push((
            what,
            Command::Party(ClientCommand { verdict: Verdict::Released, nro: nro.bytes().to_vec(), evidence }),
        ));
    }
    Ok(commands)
}

async fn ensure_undecided(setup: &RogueCluster, sealed: &SealedMail) -> anyhow::Result<()> {
    let tokens = setup.obtainable_tokens(sealed).await?;
    anyhow::ensure!(tokens.is_empty(), "{tokens:?}");
    for node in &setup.honest {
        anyhow::ensure!(wait_for_state(setup, *node, sealed).await? == State::Undecided, "node {node}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_leader_gets_no_verdict_with_forged_evidence() {
    run_cells("forgery", Role::Leader, &[Ally::Nobody], async |setup, _, random| {
        let sealed = setup.seal()?;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let mut branch = setup.branch.clone();
        let forged = forged_commands(setup, &sealed, random)?;
        let (names, commands): (Vec<_>, Vec<_>) = forged.into_iter().unzip();
        let entry = branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &commands)?;
        for node in &setup.honest {
            leadership.send_committed(*node, &entry).await?;
        }
        setup.wait_applied(&setup.honest, entry.block.sequence).await?;
        anyhow::ensure!(entry.block.leaves.is_empty(), "of {names:?}: {:?}", entry.block.leaves);
        setup.send_rogue_vote(&entry, &setup.honest).await?;
        ensure_undecided(setup, &sealed).await?;
        drop(leadership);
        Ok(Trace::from_mails([sealed]))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_evidence_from_a_contact_is_rejected() {
    run_cells("forgery", Role::Contact, &[Ally::Nobody], async |setup, _, random| {
        let sealed = setup.seal()?;
        let leader = setup.cluster.leader_among(&setup.honest).await?;
        let forgeries = forged_commands(setup, &sealed, random)?;
        let commands: Vec<Command> = forgeries.iter().map(|(_, command)| command.clone()).collect();
        // Forward each command alone, because an unparsable one gets its whole batch refused.
        for ((what, _), command) in forgeries.iter().zip(&commands) {
            let results = setup.rogue.forward(&setup.cluster, leader, std::slice::from_ref(command)).await;
            for result in results.unwrap_or_default() {
                anyhow::ensure!(
                    matches!(result.kind(), Kind::Invalid | Kind::TooEarly),
                    "{what}: {result:?}"
                );
            }
        }
        // The recipient itself submits each piece of evidence that is not its valid receipt.
        let receipt = party_request(setup, Method::Redeem, &sealed, Ally::Recipient).evidence;
        for node in &setup.honest {
            for (what, command) in &forgeries {
                let Command::Party(forged) = command else { continue };
                let evidence = forged.evidence.as_deref().filter(|evidence| *evidence != receipt.as_slice());
                let payload = request(setup.cluster.trust.cluster(), Method::Redeem, sealed.nro(), evidence);
                let recipient = &setup.people.recipient;
                let message = sign_request(recipient, payload, sealed.nro().bytes(), evidence)?;
                let response = call(&setup.cluster.channel(*node)?, Method::Redeem, message).await;
                anyhow::ensure!(response.is_err(), "{what}: {response:?}");
            }
        }
        ensure_undecided(setup, &sealed).await?;
        Ok(Trace::from_mails([sealed]))
    })
    .await;
}
