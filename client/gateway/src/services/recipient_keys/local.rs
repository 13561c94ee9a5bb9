//! Cards that the provider was given, as files in a local directory.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use fairpost::{Address, Card};
use tokio::task::spawn_blocking;

/// How long the directory's content is cached, and so how long a new file can take to be noticed.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// The largest file that is read: a card, and a mail around it.
const MAX_BYTES: u64 = 1024 * 1024;

#[derive(Clone)]
pub(super) struct LocalPublicKeyDirectory {
    path: PathBuf,
    cache: Arc<Mutex<Option<Snapshot>>>,
}

struct Snapshot {
    read_at: Instant,
    /// By address, in lower case.
    cards: HashMap<String, Card>,
}

impl LocalPublicKeyDirectory {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), cache: Arc::default() }
    }

    pub(super) async fn find(&self, address: &Address) -> anyhow::Result<Option<Card>> {
        let (directory, address) = (self.clone(), address.as_str().to_ascii_lowercase());
        Ok(spawn_blocking(move || directory.find_blocking(&address)).await??)
    }

    fn find_blocking(&self, address: &str) -> io::Result<Option<Card>> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let snapshot = match cache.take().filter(|snapshot| snapshot.read_at.elapsed() < CACHE_TTL) {
            Some(snapshot) => snapshot,
            None => Snapshot { read_at: Instant::now(), cards: read_all(&self.path)? },
        };
        Ok(cache.insert(snapshot).cards.get(address).cloned())
    }
}

fn read_all(directory: &Path) -> io::Result<HashMap<String, Card>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(HashMap::new()),
        entries => entries?,
    };
    let mut cards = HashMap::new();
    for entry in entries {
        let path = entry?.path();
        if !path.is_file() {
            continue;
        }
        match read_card(&path) {
            Ok(card) => {
                cards.insert(card.address().as_str().to_ascii_lowercase(), card);
            }
            Err(error) => tracing::warn!(
                "ignoring {}, which is not a valid card (public key file): {error:#}",
                path.display()
            ),
        }
    }
    Ok(cards)
}

fn read_card(path: &Path) -> anyhow::Result<Card> {
    let size = fs::metadata(path)?.len();
    anyhow::ensure!(size <= MAX_BYTES, "the file has {size} bytes, the limit is {MAX_BYTES}");
    Ok(Card::parse(&fairpost::internal::file_import::text(fs::File::open(path)?)?)?)
}
