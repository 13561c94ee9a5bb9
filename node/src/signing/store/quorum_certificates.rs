//! Stores quorum certificates received from other members, with their evidence.

use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::QuorumCertificate;

use super::forked_log_entries::{read_demand, write_demand};
use super::{
    ACKNOWLEDGEMENTS, Error, HANDED, HANDED_EVIDENCE, Store, pending_mail_index, round_key,
    write_acknowledgements,
};
use crate::signing::quorum_certificate::QuorumCertificateBundle;
use crate::store::{Durability, ScanOrder, WriteOps};

impl Store {
    /// The highest-round quorum certificate received in a bundle for an exchange.
    pub fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, Error> {
        let mut handed = self.database.prefix(HANDED, exchange.as_bytes(), ScanOrder::Descending)?;
        let Some((_, value)) = handed.next().transpose()? else { return Ok(None) };
        QuorumCertificate::parse(&value).map(Some).map_err(|error| Error::Damaged(error.to_string()))
    }

    /// All exchanges for which a certificate bundle was stored. That happens only with forks.
    pub fn bundled_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        let mut all = Vec::new();
        for entry in self.database.range(HANDED, &[], None, ScanOrder::Ascending)? {
            all.extend(entry?.0.get(..32).and_then(ExchangeId::from_slice));
        }
        all.dedup();
        Ok(all)
    }

    /// The evidence that came with certificates for an exchange.
    pub fn bundle_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        let handed = self.database.prefix(HANDED_EVIDENCE, exchange.as_bytes(), ScanOrder::Ascending)?;
        handed.map(|entry| read_demand(&entry?.1)).collect()
    }

    /// Atomically syncs certificate bundles. An exchange has one certificate per round, so no other is overwritten.
    pub async fn take_over(&self, all: &[QuorumCertificateBundle]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for handed in all {
            let (leaf, ClientCommand { verdict, nro, evidence }) = (handed.leaf(), handed.demand());
            let key = round_key(&leaf.exchange, leaf.round);
            ops.put(HANDED, &key, handed.certificate().to_bytes());
            pending_mail_index::add(&mut ops, &leaf.exchange);
            ops.put(HANDED_EVIDENCE, &key, write_demand(*verdict, nro, evidence.as_deref()));
            if !handed.acknowledgements().is_empty() {
                ops.put(ACKNOWLEDGEMENTS, &key, write_acknowledgements(handed.acknowledgements()));
            }
        }
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }
}
