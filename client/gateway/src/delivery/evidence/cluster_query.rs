//! Asks a mail's cluster in its sender's name. That needs no file, so a mail whose files are lost still ends, and a
//! lost proof comes back (`queue::tests::lost_files`).

use std::io::{BufReader, Read as _};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use fairpost::client::{self, ContentDisclosure};
use fairpost::verify::Report;
use fairpost::{Identity, Proof, SealedMail};
use fairpost_proto::cose::Signed;
use fairpost_proto::{mail_sealing, sealed_mail_header};

use super::ProofOrigin;
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Exchange, Mail};
use crate::services::clusters::Cluster;
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::MailFiles;
use crate::storage::store::polls::PollState;

/// What a request to the cluster about one mail needs: the cluster, the sender's identity and the mail's header.
pub(crate) struct MailOutcomeQuery<'g> {
    pub(crate) cluster: &'g Cluster,
    pub(crate) identity: Arc<Identity>,
    /// The sealed mail, without its content.
    pub(crate) header: SealedMail,
}

impl<'g> MailOutcomeQuery<'g> {
    pub(crate) async fn open(gateway: &'g Gateway, mail: &Mail) -> anyhow::Result<Self> {
        let cluster = gateway.clusters.get(&mail.cluster)?;
        let header = load_header(gateway, mail).await?;
        let identity = gateway.customers.with_key(&mail.sender, header.terms().sender.key).await?;
        let identity =
            identity.context("the sender's key that signed the mail is missing from the database")?;
        Ok(Self { cluster, identity, header })
    }

    /// Like `open`, but without a database query. `None` if `state` has no usable header or identity.
    pub(crate) fn from_state(gateway: &'g Gateway, mail: &Mail, state: &PollState) -> Option<Self> {
        let header = SealedMail::read_header(state.header.as_deref()?).ok()?;
        let identity =
            gateway.customers.identity_if_current(state.identity.as_ref()?, header.terms().sender.key)?;
        Some(Self { cluster: gateway.clusters.get(&mail.cluster).ok()?, identity, header })
    }

    pub(crate) async fn fetch_proof(&self) -> Result<(Proof, Report), client::Error> {
        let Self { cluster, identity, header } = self;
        // A header from a proof of posting has no lock to disclose.
        let has_lock = header.lock_for(identity.sealing_key()).is_ok();
        let disclosure = if has_lock { ContentDisclosure::Content } else { ContentDisclosure::Acceptance };
        Box::pin(cluster.client.proof(identity, header, disclosure)).await
    }
}

async fn load_header(gateway: &Gateway, mail: &Mail) -> anyhow::Result<SealedMail> {
    let store = &gateway.store;
    if let Some(header) = store.sealed_header(&mail.exchange).await? {
        return Ok(SealedMail::read_header(header.as_slice())?);
    }
    // Earlier versions stored the header only in files.
    let files = store.mail_files(&mail.exchange, Reader::Gateway).await?;
    for kind in [MailFile::Header, MailFile::Sealed] {
        let file = files.read_usable(kind).await?;
        let header = file.and_then(|file| SealedMail::read_header(BufReader::new(file)).ok());
        if let Some(header) = header.filter(|header| Exchange::from(header.exchange()) == mail.exchange) {
            store.store_sealed_header(&mail.exchange, &header.header()).await?;
            return Ok(header);
        }
    }
    let posting = store.posting_proof(&mail.exchange).await?;
    let posting = posting.with_context(|| {
        format!("the file {} is missing or damaged", MailFile::Sealed.name(&mail.exchange))
    })?;
    let (nro, mut header) = (Signed::parse(ProofOrigin::of(&posting, &mail.exchange)?.nro)?, Vec::new());
    mail_sealing::write_header(&sealed_mail_header::write_header(&nro), &mut header)?;
    Ok(SealedMail::read_header(header.as_slice())?)
}

/// A mail's proof, which is fetched again if its file is missing or damaged. `None` if the mail has no verdict, or the
/// cluster does not supply the proof now.
pub(crate) async fn proof(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
) -> anyhow::Result<Option<SpooledBuffer>> {
    read_or_fetch_proof(gateway, mail, &gateway.store.mail_files(&mail.exchange, reader).await?).await
}

pub(super) async fn read_or_fetch_proof(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let mut bytes = Vec::new();
    if let Some(mut file) = files.read_intact(MailFile::Proof).await? {
        file.read_to_end(&mut bytes)?;
    }
    if mail.stage.is_end()
        && files.may_read(MailFile::Proof)
        && ProofOrigin::of(&bytes, &mail.exchange).is_err()
    {
        match Box::pin(refetch_proof(gateway, mail, files)).await {
            Ok(fetched) => bytes = fetched,
            Err(error) => {
                tracing::warn!(mail = mail.id.as_str(), "cannot fetch a lost proof again: {error:#}")
            }
        }
    }
    Ok((!bytes.is_empty()).then(|| bytes.into()))
}

/// Like [`proof`], parsed. `None` also if the file is no proof of this mail.
pub(crate) async fn parsed_proof(gateway: &Gateway, mail: &Mail) -> anyhow::Result<Option<Proof>> {
    let Some(mut file) = Box::pin(proof(gateway, mail, Reader::Gateway)).await? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let trust = ProofOrigin::of(&bytes, &mail.exchange).and_then(|origin| origin.trust(&gateway.clusters));
    Ok(trust.ok().and_then(|trust| Proof::parse_with(&bytes, &trust).ok()))
}

async fn refetch_proof(gateway: &Gateway, mail: &Mail, files: &MailFiles) -> anyhow::Result<Vec<u8>> {
    let query = MailOutcomeQuery::open(gateway, mail).await?;
    // Fail fast, since a user may be waiting for a download.
    ensure!(query.cluster.client.reachable_servers().await > 0, "the cluster can't be reached");
    let bytes = query.fetch_proof().await?.0.to_bytes();
    files.put(MailFile::Proof, bytes.clone()).await?;
    tracing::warn!(
        mail = mail.id.as_str(),
        "{} was missing or damaged, and has been fetched again",
        MailFile::Proof.name(&mail.exchange)
    );
    Ok(bytes)
}
