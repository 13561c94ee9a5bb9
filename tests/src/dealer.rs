//! A trusted dealer, which generates the cluster's key inside the test process, for tests that are not about the DKG.
//!
//! No user-facing program deals a cluster's key, except that the benchmark deals a throwaway one.

use std::path::Path;

use anyhow::Context as _;
use fairpost_node::config::Config;
use fairpost_node::key_ceremony;
use fairpost_node::keys::KeyShareFile;
use fairpost_ops::{init, operator};
use fairpost_proto::armor;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::os_rng;
use fairpost_proto::proposal_approval::ApprovedProposal;
use fairpost_proto::threshold_signing::{self, KeyShare};
use fairpost_proto::trust::Trust;
use threshold_crypto::Fr;
use threshold_crypto::poly::Poly;

/// Writes the trust file and the nodes' key shares, as a key ceremony would, for the cluster that `fairpostctl init`
/// prepared in `folder`.
pub fn deal(folder: &Path) -> anyhow::Result<Trust> {
    let (trust, shares) = generate_key(folder)?;
    for (member, share) in trust.view().members().iter().zip(&shares) {
        let config = Config::load(&folder.join(&member.name).join("fairpostd.toml"))?;
        KeyShareFile::create(&config.share, trust.view(), &member.name, share)
            .with_context(|| member.name.clone())?;
    }
    std::fs::write(folder.join("cluster.trust"), armor::encode(armor::TRUST, &trust.to_bytes()))?;
    Ok(trust)
}

/// Replaces the IP addresses in the proposal in `folder` by the DNS names `n1.test` and so on.
pub(crate) fn use_dns_names(folder: &Path) -> anyhow::Result<()> {
    let path = folder.join(init::PROPOSAL);
    let original = key_ceremony::read_proposal(&path).map_err(anyhow::Error::msg)?;
    let mut draft = original.proposal().draft().clone();
    for member in &mut draft.members {
        let (_, port) = member.address.rsplit_once(':').context("no port")?;
        member.address = format!("{}.test:{port}", member.name);
    }
    let mut approved = ApprovedProposal::new(Proposal::new(original.proposal().name(), draft)?);
    approved.approve(&operator::read_key(&folder.join("operator/operator.key"))?)?;
    Ok(std::fs::write(path, armor::encode(armor::PROPOSAL, &approved.to_bytes()))?)
}

/// Generates a key for the proposal in `folder`, without writing it to disk.
pub fn generate_key(folder: &Path) -> anyhow::Result<(Trust, Vec<KeyShare>)> {
    let approved = key_ceremony::read_proposal(&folder.join(init::PROPOSAL)).map_err(anyhow::Error::msg)?;
    let proposal = approved.agreed()?;
    let quorum = proposal.quorum();
    let (commitment, shares) = threshold_signing::deal(quorum.q(), quorum.n(), &mut os_rng())?;
    let genesis = proposal.genesis(commitment)?;
    let message = genesis.message();
    let signed: Vec<_> = (0..).zip(&shares).map(|(index, share)| (index, share.sign(&message))).collect();
    Ok((Trust::new(genesis, threshold_signing::combine(quorum.q(), &signed)?)?, shares))
}

/// Reconstructs the cluster's secret key from its members' share files, so that a token takes one signature instead of
/// `q`.
pub(crate) fn reconstruct_secret_key(folder: &Path, trust: &Trust) -> anyhow::Result<KeyShare> {
    let mut points = Vec::new();
    for (member, x) in trust.view().members().iter().zip(1_u64..).take(trust.view().quorum().q()) {
        let config = Config::load(&folder.join(&member.name).join("fairpostd.toml"))?;
        let text = std::fs::read_to_string(&config.share)?;
        let share =
            text.lines().find_map(|line| line.strip_prefix("share = ")).context("no share in clear")?;
        let mut bytes = [0; 32];
        hex::decode_to_slice(share.trim_matches('"'), &mut bytes)?;
        points.push((x, Option::<Fr>::from(Fr::from_bytes_be(&bytes)).context("a share is no scalar")?));
    }
    Ok(KeyShare::from_bytes(&Poly::interpolate(points)?.evaluate(0_u64).to_bytes_be())?)
}
