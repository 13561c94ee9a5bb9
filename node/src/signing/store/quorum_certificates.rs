//! Stores quorum certificates received from other members, with their evidence.

use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;

use super::forked_log_entries::{read_client_command, write_client_command};
use super::{
    ACKNOWLEDGEMENTS, BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE, Error, Store, pending_mail_index, round_key,
    write_acknowledgements,
};
use crate::store::{Durability, ScanOrder, WriteOps};

impl Store {
    /// The highest-round quorum certificate received in a bundle for an exchange.
    pub(crate) fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, Error> {
        let mut records =
            self.database.prefix(BUNDLE_CERTIFICATES, exchange.as_bytes(), ScanOrder::Descending)?;
        let Some((_, value)) = records.next().transpose()? else { return Ok(None) };
        QuorumCertificate::parse(&value).map(Some).map_err(|error| Error::Damaged(error.to_string()))
    }

    /// All exchanges for which a certificate bundle was stored. That happens with forks, and in direct rounds.
    pub(crate) fn bundled_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        let mut exchanges = Vec::new();
        for entry in self.database.range(BUNDLE_CERTIFICATES, &[], None, ScanOrder::Ascending)? {
            exchanges.extend(entry?.0.get(..32).and_then(ExchangeId::from_slice));
        }
        exchanges.dedup();
        Ok(exchanges)
    }

    /// The evidence that came with certificates for an exchange.
    pub(crate) fn bundle_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        let records = self.database.prefix(BUNDLE_EVIDENCE, exchange.as_bytes(), ScanOrder::Ascending)?;
        records.map(|entry| read_client_command(&entry?.1)).collect()
    }

    /// Atomically syncs certificate bundles. An exchange has one certificate per round, so no other is overwritten.
    pub async fn take_over(&self, bundles: &[QuorumCertificateBundle]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for bundle in bundles {
            let (leaf, ClientCommand { verdict, nro, evidence }) = (bundle.leaf(), bundle.command());
            let key = round_key(&leaf.exchange, leaf.round);
            ops.put(BUNDLE_CERTIFICATES, &key, bundle.certificate().to_bytes());
            pending_mail_index::add(&mut ops, &leaf.exchange);
            ops.put(BUNDLE_EVIDENCE, &key, write_client_command(*verdict, nro, evidence.as_deref()));
            if !bundle.acknowledgements().is_empty() {
                ops.put(ACKNOWLEDGEMENTS, &key, write_acknowledgements(bundle.acknowledgements()));
            }
        }
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }
}
