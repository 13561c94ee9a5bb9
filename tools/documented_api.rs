//! The SDK's names that the text of the manual of 0.9.0 shows, each used as a reader would use it. `tools/check-api`
//! compiles this list, and the manual's examples, which have the other names. Nothing runs it.
//!
//! It spells no type that the manual does not, so that those can be renamed.

#![allow(dead_code, reason = "it is only compiled")]

use std::io;
use std::path::Path;

use fairpost::seal::{Addressee, email};
use fairpost::{Address, Client, Identity, Proof, SealedMail, Span, Trust};
use fairpost::{client, content_proof, output_guard, trust, verify};

fn files_to_keep(identity: &Identity, path: &Path) -> anyhow::Result<()> {
    identity.create(path)?;
    identity.save(path)?;
    output_guard::check(path)?;
    Ok(())
}

fn sealing(sender: &Identity, to: &Address, trust: &Trust) -> anyhow::Result<()> {
    let mut options = email::Options::default();
    options.lifetime = Span::from_seconds(1);
    let mut email: email::Email =
        email::seal(sender, Addressee::Address(to), trust, &options, io::Cursor::new(""))?;
    io::copy(&mut email.message, &mut io::sink())?;
    if let Some(opening) = &mut email.opening {
        io::copy(opening, &mut io::sink())?;
    }
    email.warnings.iter().for_each(|warning| println!("{warning}"));
    Ok(())
}

async fn calls(client: &Client, identity: &Identity, mail: &mut SealedMail) -> anyhow::Result<()> {
    client.post(identity, mail).await?.to_bytes();
    client.open(identity, mail).await?;
    println!("{}", client.refuse(identity, mail).await?.verdict);
    println!("{}", client.withdraw(identity, mail).await?.verdict);
    println!("{:?}", client.status(identity, mail).await?.map(|outcome| outcome.verdict));
    client.watch(identity, mail)?.next().await?;
    Ok(())
}

fn verifying(proof: &Proof, trust: &Trust, mail: &mut SealedMail) -> anyhow::Result<()> {
    content_proof::check(&verify::verify(proof, trust)?.terms, io::empty(), io::sink())?;
    verify::verify_with_mail(proof, trust, mail.part()?, io::sink())?;
    Ok(())
}

fn errors(error: &client::Error) -> bool {
    if let client::Error::Fraud(fraud) = error
        && let Ok(proof) = &fraud.proof
    {
        proof.to_bytes();
    }
    error.is_retryable() || error.may_have_arrived()
}

fn threads(client: Client) -> impl Send + Sync + Clone {
    client
}

async fn trust_files(client: &Client, directory: &Path, trust: Trust) -> anyhow::Result<Trust> {
    trust::keep(directory, &client.latest_trust().await)?;
    if let Some(conflict) = client.view_conflict() {
        println!("{conflict}");
    }
    Ok(trust::newest(directory, trust))
}

fn main() {}
