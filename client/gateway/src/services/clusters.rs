//! The configured clusters. New mails are distributed by weight, and each mail stays with its cluster.
//!
//! A cluster's members change. Once a day the gateway fetches each cluster's latest trust file and stores it in its
//! data directory, so it keeps working with a configured trust file whose servers are long gone. The file stays
//! when its cluster is removed from the configuration, so that the verification page still accepts its evidence.

use std::collections::HashSet;
use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::seal::clock_skew::ClockSkew;
use fairpost::{Client, Identity, SealedMail, Timestamp, Trust, client, trust};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::config::Cluster as Settings;
use crate::services::circuit_breaker::CircuitBreaker;

const TRUST_REFRESH_INTERVAL: Duration = Duration::from_secs(86_400);
/// How long a submission waits to hear whether a certificate was revoked.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long revocation checks skip a cluster that did not answer one.
const REVOCATION_BACKOFF: Duration = Duration::from_secs(10);

/// How long a request that every mail needs may occupy a worker of the task queue.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a cluster may take to tell its time.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// A configured cluster, and its client.
pub struct Cluster {
    /// Its name in the configuration.
    pub name: String,
    pub client: Client,
    breaker: CircuitBreaker,
    revocation_check_failed_at: Mutex<Option<Instant>>,
}

impl Cluster {
    /// The cluster's trust file, with the latest view that the gateway knows.
    pub fn trust(&self) -> Arc<Trust> {
        self.client.known_trust()
    }

    /// Appends the client's advice to an error message, if a server's views conflict with the trust file.
    pub(crate) fn with_view_conflict_advice(&self, failure: &str) -> String {
        self.client
            .view_conflict()
            .map_or_else(|| failure.to_owned(), |conflict| format!("{failure}. Also, {conflict}"))
    }

    /// Makes a request through a circuit breaker, so that it fails fast while the cluster is down. The outer error is
    /// retryable, the inner one is not.
    pub(crate) async fn call_with_breaker<T>(
        &self,
        request: impl Future<Output = Result<T, client::Error>>,
    ) -> anyhow::Result<Result<T, client::Error>> {
        let request = async {
            match timeout(REQUEST_TIMEOUT, request)
                .await
                .with_context(|| self.with_view_conflict_advice("no quorum answered in time"))?
            {
                Err(error) if !matches!(error, client::Error::Rejected(_)) => Err(error.into()),
                response => Ok(response),
            }
        };
        self.breaker.call(request).await
    }

    /// Whether this error means that the cluster will never decide the mail. The client returns a rejection only if
    /// more servers agree on it than can be Byzantine.
    pub(crate) async fn is_undecidable(&self, error: &client::Error, mail: &SealedMail) -> bool {
        let client::Error::Rejected(rejection) = error else { return false };
        match &rejection.reason {
            // A reconfiguration has removed the sender's CA, or no longer allows such a deadline.
            client::Reason::Certificate | client::Reason::Lifetime => {
                let trust = Box::pin(self.client.latest_trust()).await;
                mail.check(&trust, mail.terms().created).is_err()
            }
            // RECORDS_LOST does not rule out a verdict, but the gateway also keeps polling a mail that it has marked as
            // undecidable.
            reason => matches!(reason.as_str(), "EPOCH_OVER" | "RECORDS_LOST"),
        }
    }

    async fn compare_clock(&self) -> ClockSkew {
        ClockSkew::compare(&self.trust(), CLOCK_TIMEOUT).await
    }

    async fn is_revoked(&self, identity: &Identity) -> Option<bool> {
        let failed_at = || self.revocation_check_failed_at.lock().unwrap_or_else(PoisonError::into_inner);
        if failed_at().is_some_and(|at| at.elapsed() < REVOCATION_BACKOFF) {
            return None;
        }
        let response = timeout(REVOCATION_TIMEOUT, Box::pin(self.client.revocation(identity))).await;
        let is_revoked = response.ok().and_then(Result::ok).map(|revoked| revoked.is_some());
        *failed_at() = is_revoked.is_none().then(Instant::now);
        is_revoked
    }
}

/// All clusters of the configuration.
pub struct ClusterPool {
    weighted_clusters: Vec<(Cluster, u32)>,
    /// The trust files of clusters that were configured before.
    former_trusts: Vec<Arc<Trust>>,
}

impl ClusterPool {
    /// Reads the trust files. Opens no connection yet. Must be called in a Tokio runtime.
    ///
    /// # Errors
    ///
    /// When a trust file can't be read, or two clusters have one name.
    pub(crate) fn open(settings: &[Settings], data_directory: &Path) -> anyhow::Result<Self> {
        let mut names = HashSet::new();
        let clusters = settings.iter().map(|Settings { name, trust, weight, .. }| {
            ensure!(names.insert(name), "two clusters are called {name:?}: give each a unique name");
            let trust = trust::load(trust)
                .with_context(|| format!("cannot load the trust file of the cluster {name:?}"))?;
            let trust = trust::newest(data_directory, trust);
            let client = Client::new(trust, client::Options::default())?;
            Ok((
                Cluster {
                    name: name.clone(),
                    client,
                    breaker: CircuitBreaker::default(),
                    revocation_check_failed_at: Mutex::default(),
                },
                *weight,
            ))
        });
        let pool =
            Self { weighted_clusters: clusters.collect::<anyhow::Result<_>>()?, former_trusts: Vec::new() };
        Ok(Self { former_trusts: pool.read_former_trusts(data_directory), ..pool })
    }

    fn read_former_trusts(&self, data_directory: &Path) -> Vec<Arc<Trust>> {
        // `trust::kept` is the path at which a cluster's trust file is saved.
        let current_paths: Vec<_> =
            self.iter().map(|cluster| trust::kept(data_directory, &cluster.trust())).collect();
        let files =
            std::fs::read_dir(data_directory).into_iter().flatten().flatten().map(|entry| entry.path());
        files
            .filter(|path| {
                path.extension().is_some_and(|extension| extension == "trust")
                    && !current_paths.contains(path)
            })
            .filter_map(|path| match trust::load(&path) {
                // A file of another name was not saved by the gateway.
                Ok(trust) => (trust::kept(data_directory, &trust) == path).then(|| Arc::new(trust)),
                Err(error) => {
                    tracing::warn!("ignoring the former cluster in {}: {error}", path.display());
                    None
                }
            })
            .collect()
    }

    /// The trust files of the configured clusters and of former ones. Only for verifying evidence.
    pub(crate) fn trust_files(&self) -> impl Iterator<Item = Arc<Trust>> {
        self.iter().map(Cluster::trust).chain(self.former_trusts.iter().cloned())
    }

    /// Fetches each cluster's latest trust file once a day, and saves it in `data_directory`.
    pub(crate) async fn follow(&self, data_directory: &Path) -> Infallible {
        loop {
            for Cluster { name, client, .. } in self.iter() {
                let latest_trust = client.latest_trust().await;
                if let Err(error) = trust::keep(data_directory, &latest_trust) {
                    tracing::warn!(cluster = name, "cannot save the cluster's latest trust file: {error}");
                }
            }
            sleep(TRUST_REFRESH_INTERVAL).await;
        }
    }

    /// Whether any cluster has revoked this identity's certificate; `None` if that is unknown. Submission needs no
    /// quorum, so a cluster that does not answer at once is not waited for.
    pub(crate) async fn is_revoked(&self, identity: &Identity) -> Option<bool> {
        let responses = join_all(self.iter().map(|cluster| cluster.is_revoked(identity))).await;
        if responses.contains(&Some(true)) {
            Some(true)
        } else {
            (!responses.contains(&None)).then_some(false)
        }
    }

    /// The time of the cluster whose clock is furthest behind; `None` if no cluster answers.
    pub(crate) async fn earliest_time(&self) -> Option<Timestamp> {
        self.times().await.into_iter().min()
    }

    /// The time of the cluster that agrees best with this machine, so that one cluster's wrong clock stops no other.
    pub(crate) async fn nearest_time(&self) -> Option<Timestamp> {
        self.times().await.into_iter().min_by_key(|time| time.distance(fairpost::now()))
    }

    /// The times of the clusters in which more servers agree on it than can be Byzantine.
    async fn times(&self) -> Vec<Timestamp> {
        let comparisons: Vec<_> = self.iter().map(|cluster| Box::pin(cluster.compare_clock())).collect();
        let skews = join_all(comparisons).await.into_iter();
        skews.filter(|skew| *skew != ClockSkew::Unknown).map(ClockSkew::now).collect()
    }

    /// Chooses the cluster for a new mail at random, by weight.
    ///
    /// # Errors
    ///
    /// When no cluster has a weight.
    pub(crate) fn choose(&self) -> anyhow::Result<&Cluster> {
        let total_weight: u64 = self.weighted_clusters.iter().map(|(_, weight)| u64::from(*weight)).sum();
        ensure!(total_weight > 0, "no cluster accepts new mails: give one in [[clusters]] a weight above 0");
        self.at_weight_offset(rand::random_range(0..total_weight))
            .context("internal error: no cluster was selected for the mail")
    }

    /// The longest deadline, in days, that every cluster allows.
    pub(crate) fn max_days(&self) -> u32 {
        let max_lifetime = self.iter().map(|cluster| cluster.trust().view().parameters().longest_lifetime);
        max_lifetime
            .min()
            .map_or(0, |max_lifetime| u32::try_from(max_lifetime.millis() / 86_400_000).unwrap_or(u32::MAX))
    }

    /// The cluster at this offset in the cumulative weights.
    fn at_weight_offset(&self, mut offset: u64) -> Option<&Cluster> {
        for (cluster, weight) in &self.weighted_clusters {
            match offset.checked_sub((*weight).into()) {
                Some(rest) => offset = rest,
                None => return Some(cluster),
            }
        }
        None
    }

    /// The cluster of this name.
    ///
    /// # Errors
    ///
    /// When the configuration does not name it any more.
    pub(crate) fn get(&self, name: &str) -> anyhow::Result<&Cluster> {
        let cluster = self.iter().find(|cluster| cluster.name == name);
        cluster.with_context(|| {
            format!(
                "the cluster {name:?} still has mails, but is not in the configuration: add it there, with \
                     weight = 0"
            )
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = &Cluster> {
        self.weighted_clusters.iter().map(|(cluster, _)| cluster)
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster};

    use super::*;
    use crate::testing::Provider;

    #[tokio::test]
    async fn new_mails_are_distributed_by_weight() {
        let provider = Provider::new();
        let cluster = |name: &str, weight| Settings {
            operators: None,
            published_at: None,
            name: name.to_owned(),
            trust: provider.trust_file(),
            weight,
        };
        let data = tempfile::tempdir().unwrap();
        let open = |clusters: &[Settings]| ClusterPool::open(clusters, data.path());
        let clusters = open(&[cluster("a", 1), cluster("drained", 0), cluster("b", 3)]).unwrap();
        let chosen: Vec<_> = (0..5)
            .map(|offset| clusters.at_weight_offset(offset).map(|cluster| cluster.name.as_str()))
            .collect();
        assert_eq!(chosen, [Some("a"), Some("b"), Some("b"), Some("b"), None]);
        assert!(["a", "b"].contains(&clusters.choose().unwrap().name.as_str()));
        // A drained cluster stays available for its open mails.
        assert_eq!(clusters.get("drained").unwrap().name, "drained");
        assert!(clusters.get("gone").err().unwrap().to_string().contains("weight = 0"));

        assert!(open(&[cluster("a", 0)]).unwrap().choose().is_err());
        assert!(open(&[cluster("a", 1), cluster("a", 1)]).err().unwrap().to_string().contains("\"a\""));
        let missing = Settings { trust: "nowhere.trust".into(), ..cluster("a", 1) };
        assert!(format!("{:#}", open(&[missing]).err().unwrap()).contains("nowhere.trust"));
    }

    #[tokio::test]
    async fn an_abandoned_view_is_reported_not_adopted() {
        let (first, data) = (MockCluster::new(), tempfile::tempdir().unwrap());
        let (recovered, abandoned) = (first.successor(), first.successor().successor());
        first.serve_trust(&abandoned.trust);
        let _nodes = [first.serve([Behaviour::Honest; 4]), recovered.serve([Behaviour::Dead; 4])];
        let installed = data.path().join("installed");
        trust::save(&installed, &recovered.trust).unwrap();
        trust::keep(data.path(), &abandoned.trust).unwrap();
        let settings =
            Settings { operators: None, published_at: None, name: "a".into(), trust: installed, weight: 1 };
        let clusters = ClusterPool::open(&[settings], data.path()).unwrap();
        let cluster = clusters.get("a").unwrap();
        assert_eq!(cluster.with_view_conflict_advice("down"), "down");
        cluster.client.latest_trust().await;
        assert_eq!(cluster.trust().to_bytes(), recovered.trust.to_bytes());
        assert!(cluster.with_view_conflict_advice("down").ends_with("the current trust file"));
    }
}
