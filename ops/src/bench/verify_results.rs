//! Verification after a run: every token, and a sample of proofs with the mails that their tokens decrypt.

use std::io::Cursor;

use fairpost_api::v1::ProofParts;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::os_rng;
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::threshold_signing::{self, Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{self, ContentCheck};
use fairpost_proto::vote::{self, QuorumCertificate};

use super::load::CompletedTestMail;
use super::prepare::PreparedTestMail;

const TOKEN_BATCH_SIZE: usize = 128;

/// A node's response failed verification.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A token is malformed.
    #[error("the threshold signature for test mail {exchange} is invalid: {source}")]
    Token { exchange: ExchangeId, source: threshold_signing::Error },
    /// A token or a proof does not verify.
    #[error(transparent)]
    Verify(#[from] Box<verify::Error>),
    /// A quorum certificate is malformed.
    #[error("the quorum certificate for test mail {exchange} is invalid: {source}")]
    Certificate { exchange: ExchangeId, source: vote::Error },
    /// A proof is valid, but is for another mail or does not decrypt this one.
    #[error(
        "benchmark verification failed: the proof returned for mail {exchange} is for another mail or does not decrypt \
         it. The proof names mail {found}; decryption result: {opening:?}"
    )]
    Other {
        exchange: ExchangeId,
        /// The exchange that the proof names.
        found: String,
        /// The result of decrypting the mail.
        opening: ContentCheck,
    },
    /// A worker thread panicked.
    #[error("a thread that verified threshold signatures panicked")]
    Panicked,
}

/// Verifies the token of every exchange, on all processors. Returns the number of tokens.
pub(super) fn tokens(
    trust: &Trust,
    exchanges: &[PreparedTestMail],
    completed: &[CompletedTestMail],
) -> Result<usize, Error> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let per_thread = completed.len().div_ceil(threads).max(1);
    std::thread::scope(|scope| {
        let work = |chunk: &[CompletedTestMail]| {
            chunk.chunks(TOKEN_BATCH_SIZE).try_for_each(|batch| verify_batch(trust, exchanges, batch))
        };
        let workers: Vec<_> =
            completed.chunks(per_thread).map(|chunk| scope.spawn(move || work(chunk))).collect();
        workers.into_iter().try_for_each(|worker| worker.join().map_err(|_| Error::Panicked)?)
    })?;
    Ok(completed.len())
}

/// Verifies the tokens as a batch, and one by one only to find an invalid one.
fn verify_batch(
    trust: &Trust,
    exchanges: &[PreparedTestMail],
    completed: &[CompletedTestMail],
) -> Result<(), Error> {
    let mut tokens = Vec::with_capacity(completed.len());
    for completed in completed {
        let Some(prepared) = exchanges.get(completed.index) else { continue };
        let exchange = prepared.exchange;
        let token = Token::parse(&completed.token).map_err(|source| Error::Token { exchange, source })?;
        tokens.push((exchange, token));
    }
    let (key, cluster) = (trust.public_key(), trust.cluster());
    let messages: Vec<_> =
        tokens.iter().map(|(exchange, token)| (Message::released(cluster, *exchange), *token)).collect();
    if key.verify_batch(&messages, &mut os_rng()) {
        return Ok(());
    }
    tokens.iter().try_for_each(|(exchange, token)| {
        verify::check_token(&key, cluster, Verdict::Released, *exchange, token)
            .map_err(|error| Error::Verify(Box::new(error)))
    })
}

/// Verifies a proof, and that it is for this exchange and decrypts its mail (`Shown`).
pub(super) fn proof(
    trust: &Trust,
    prepared: &PreparedTestMail,
    mail: &[u8],
    parts: ProofParts,
) -> Result<(), Error> {
    let exchange = prepared.exchange;
    let proof = Proof {
        claim: Claim::Verdict,
        trust: trust.clone(),
        nro: parts.nro,
        evidence: Some(parts.evidence).filter(|evidence| !evidence.is_empty()),
        certificate: QuorumCertificate::parse(&parts.certificate)
            .map_err(|source| Error::Certificate { exchange, source })?,
        token: Token::parse(&parts.token).map_err(|source| Error::Token { exchange, source })?,
        disclosure: None,
    };
    let report = verify::verify_with_mail(&proof, trust, Cursor::new(mail), std::io::sink())
        .map_err(|error| Error::Verify(Box::new(error)))?;
    match report.opening {
        ContentCheck::Shown { .. } if report.exchange == exchange => Ok(()),
        opening => Err(Error::Other { exchange, found: report.exchange.to_string(), opening }),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use fairpost_fixtures::cluster::token_of;
    use fairpost_proto::os_rng;

    use super::super::prepare::prepare;
    use super::super::users::TestUsers;
    use super::*;
    use crate::{bootstrap_proposal, init};

    /// The results of a benchmark, computed without servers.
    struct OfflineRun {
        _folder: tempfile::TempDir,
        trust: Trust,
        exchanges: Vec<PreparedTestMail>,
        completed: Vec<CompletedTestMail>,
    }

    fn offline_run(count: usize) -> OfflineRun {
        let folder = tempfile::tempdir().unwrap();
        let now = fairpost::now();
        init::run(&init::Options::new(folder.path()), now).unwrap();
        let approved = bootstrap_proposal::read(&folder.path().join(init::PROPOSAL)).unwrap();
        let (commitment, keys) = threshold_signing::deal(3, 4, &mut os_rng()).unwrap();
        let genesis = approved.agreed().unwrap().genesis(commitment).unwrap();
        let sign = |message: Message| token_of(&keys, &message);
        let token = sign(genesis.message());
        let trust = Trust::new(genesis, token).unwrap();
        let users = TestUsers::new(&folder.path().join("ca"), 3, now).unwrap();
        let exchanges = prepare(&users, &trust, 1, count, now, &|_| {}).unwrap();
        assert_eq!(exchanges.len(), count);
        let token = |exchange| sign(Message::released(trust.cluster(), exchange)).to_bytes().to_vec();
        let completed = exchanges.iter().enumerate().map(|(index, prepared)| CompletedTestMail {
            index,
            completed_at: Instant::now(),
            redeem_latency: Duration::ZERO,
            proof_latency: None,
            token: token(prepared.exchange),
        });
        let completed = completed.collect();
        OfflineRun { _folder: folder, trust, exchanges, completed }
    }

    #[test]
    fn the_tokens_of_all_exchanges_are_verified() {
        let run = offline_run(5);
        assert_eq!(tokens(&run.trust, &run.exchanges, &run.completed).unwrap(), 5);
    }

    #[test]
    fn one_wrong_token_among_many_is_found() {
        for index in 0..5 {
            let mut run = offline_run(5);
            let other = run.completed[(index + 1) % 5].token.clone();
            run.completed[index].token = other;
            let error = tokens(&run.trust, &run.exchanges, &run.completed).unwrap_err();
            let expected = run.exchanges[index].exchange;
            let Error::Verify(cause) = &error else { panic!("{error}") };
            assert!(
                matches!(&**cause, verify::Error::Token { exchange, .. } if *exchange == expected),
                "{error}"
            );
        }
    }

    #[test]
    fn a_malformed_token_is_reported_with_its_exchange() {
        let mut run = offline_run(1);
        run.completed[0].token.pop();
        let error = tokens(&run.trust, &run.exchanges, &run.completed).unwrap_err();
        assert!(error.to_string().contains(&run.exchanges[0].exchange.to_string()), "{error}");
    }
}
