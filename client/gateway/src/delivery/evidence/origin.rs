//! The cluster that a stored proof comes from, which may have left the configuration, or lost its name to another one.
//!
//! Every proof contains its cluster's trust file, so evidence needs nothing else to outlive its cluster
//! (`evidence_outlives_its_cluster`). That copy is authentic if it matches the exchange id in the database, which is a
//! hash over the cluster's id, itself a hash of the genesis (`a_misplaced_proof_costs_no_certificate`).

use std::sync::Arc;

use anyhow::ensure;
use fairpost::Trust;
use fairpost_proto::cbor::Reader;
use fairpost_proto::cose::unverified_payload;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::ClusterId;

use crate::model::Exchange;
use crate::services::clusters::ClusterPool;

pub(crate) struct ProofOrigin<'p> {
    pub(crate) cluster: ClusterId,
    embedded_trust: &'p [u8],
    pub(super) nro: &'p [u8],
}

impl<'p> ProofOrigin<'p> {
    /// Reads the fields with which both a proof and a proof of posting begin. Verifies no signature.
    pub(crate) fn of(proof: &'p [u8], exchange: &Exchange) -> anyhow::Result<Self> {
        let mut reader = Reader::new(proof);
        let mut map = reader.map()?;
        map.key(&mut reader, 0)?;
        reader.text("the tag", 64)?;
        map.key(&mut reader, 1)?;
        let embedded_trust = reader.bytes()?;
        map.key(&mut reader, 2)?;
        let nro = reader.bytes()?;
        let terms = unverified_payload::<Nro>(nro)?.terms;
        ensure!(Exchange::from(terms.exchange()) == *exchange, "the stored proof belongs to another mail");
        Ok(Self { cluster: terms.cluster, embedded_trust, nro })
    }

    /// The gateway's own trust file of the cluster, which may be newer, or else the one in the proof.
    pub(crate) fn trust(&self, clusters: &ClusterPool) -> anyhow::Result<Arc<Trust>> {
        if let Some(configured_trust) = clusters.trust_files().find(|trust| trust.cluster() == self.cluster) {
            return Ok(configured_trust);
        }
        let trust = Trust::parse_for(self.embedded_trust, self.cluster)?;
        ensure!(trust.cluster() == self.cluster, "the stored proof has the trust file of another cluster");
        Ok(Arc::new(trust))
    }
}
