//! Lists the revocations that are in force, from the answers of all members.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ChannelOptions;
use fairpost_common::text::printable;
use fairpost_node::members::MemberChannel;
use fairpost_node::reconfiguration::revocations::collector::Collector;
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_witness::epoch::revocations::{CaKeys, Listing, RevocationList, Source};
use futures::stream::{FuturesUnordered, StreamExt as _};
use serde::Serialize;
use tokio::time::timeout;

use super::Error;
use crate::cluster::Cluster;
use crate::status::explain;
use crate::table;

/// How long the next member may take for its whole list while a quorum has not answered.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);

/// What the members report.
pub struct Revocations {
    pub list: RevocationList,
    /// Whether a quorum has answered in full. Otherwise revocations may be missing.
    pub is_complete: bool,
    listings: Vec<Listing>,
}

/// Asks every member, and adds what they report to `list`.
///
/// # Errors
///
/// If no member answers.
pub async fn fetch(cluster: &Cluster, mut list: RevocationList) -> Result<Revocations, Error> {
    let epoch = cluster.view().epoch();
    let quorum_size = cluster.view().quorum().q();
    let collector = &Collector::new(Arc::new(cluster.trust.clone()), None, &list);
    let calls = (0..).zip(cluster.view().members()).map(|(member, server)| async move {
        let (connect_timeout, request_timeout) =
            (cluster.request_timeout, Some(cluster.stream_idle_timeout()));
        let options = ChannelOptions { connect_timeout, request_timeout, ..ChannelOptions::default() };
        let channel = cluster.operator.channel(server, options).map_err(|error| error.to_string())?;
        let source = Source { epoch, member };
        let fetched = collector.fetch(source, MemberChannel::new(channel, server.key_id()), false).await;
        fetched.map_err(|status| format!("{}: {}", server.name, explain(&status)))?;
        Ok::<_, String>(collector.listing(source).is_some_and(|listing| listing.is_complete))
    });
    let mut calls = calls.collect::<FuturesUnordered<_>>();
    let mut complete_lists = 0;
    let mut problems = Vec::new();
    while let Ok(Some(result)) = timeout(
        if complete_lists < quorum_size { LIST_TIMEOUT } else { cluster.request_timeout },
        calls.next(),
    )
    .await
    {
        match result {
            Ok(is_complete) => complete_lists += usize::from(is_complete),
            Err(problem) => problems.push(problem),
        }
    }
    // The survivors of a disaster may be too few to confirm what former operators have revoked.
    let is_complete = complete_lists >= quorum_size;
    let listings = collector.merge_into(&mut list, if is_complete { epoch } else { 0 });
    if listings.is_empty() {
        return Err(Error::Silent { epoch, problems: problems.join("; ") });
    }
    Ok(Revocations { list, is_complete, listings: listings.into_values().collect() })
}

/// The output of `cert revocations`.
#[derive(Debug, Serialize)]
pub struct RevocationReport {
    /// Version of the JSON schema: 1.
    pub version: u32,
    pub cluster: String,
    /// Whether a quorum has answered.
    pub complete: bool,
    /// The oldest first.
    pub revocations: Vec<RevokedCertificate>,
}

#[derive(Debug, Serialize)]
pub struct RevokedCertificate {
    /// Its SHA-256.
    pub certificate: String,
    pub addresses: Vec<String>,
    /// Whether the key is revoked in all its certificates, which only operators can do.
    pub covers_key: bool,
    /// Null if a version before 0.2.0 recorded it.
    pub revoked_since: Option<String>,
    /// How many members report it.
    pub members: usize,
}

impl RevocationReport {
    pub fn new(cluster: &Cluster, fetched: &Revocations) -> Self {
        let mut sorted: Vec<_> = fetched.list.iter().collect();
        sorted.sort_by_key(|(_, revocation)| revocation.revoked_at);
        let authorities = CaKeys::of(&cluster.trust);
        let revocations = sorted.into_iter().map(|(certificate, revocation)| {
            let approved = ApprovedRevocation::parse(&revocation.approved).ok();
            let chain =
                approved.and_then(|approved| Chain::parse(vec![approved.certificate().to_vec()]).ok());
            RevokedCertificate {
                certificate: certificate.to_string(),
                addresses: chain.map(|chain| chain.leaf_addresses().to_vec()).unwrap_or_default(),
                covers_key: authorities.covers_key(&revocation.approved),
                revoked_since: (revocation.revoked_at > Timestamp::EPOCH)
                    .then(|| revocation.revoked_at.to_string()),
                members: fetched
                    .listings
                    .iter()
                    .filter(|listing| listing.dates.contains_key(certificate))
                    .count(),
            }
        });
        let cluster = cluster.trust.cluster().to_string();
        Self { version: 1, cluster, complete: fetched.is_complete, revocations: revocations.collect() }
    }

    pub fn table(&self) -> String {
        let rows = self.revocations.iter().map(|revocation| {
            let since = revocation.revoked_since.clone().unwrap_or_else(|| "unknown".into());
            [
                since,
                printable(&revocation.addresses.join(", ")),
                revocation.members.to_string(),
                revocation.certificate.clone(),
                if revocation.covers_key { "key" } else { "certificate" }.to_owned(),
            ]
        });
        let header =
            ["REVOKED SINCE", "ADDRESS", "MEMBERS", "CERTIFICATE (SHA-256)", "COVERS"].map(str::to_owned);
        let table = table::text(std::iter::once(header).chain(rows));
        match (self.complete, self.revocations.is_empty()) {
            (true, true) => "no certificate is revoked\n".into(),
            (true, false) => table,
            (false, _) => table + "the list may be incomplete: fewer members than a quorum have answered\n",
        }
    }
}
