//! Cards that the provider was given, as files in a local directory.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use fairpost::{Address, Card};
use tokio::task::spawn_blocking;

/// How long the directory's content is cached, and so how long a new file can take to be noticed.
const RENEWED: Duration = Duration::from_secs(10);
/// The largest file that is read: a card, and a mail around it.
const MAX_BYTES: u64 = 1024 * 1024;

#[derive(Clone)]
pub(super) struct LocalPublicKeyDirectory {
    path: PathBuf,
    read: Arc<Mutex<Option<Reading>>>,
}

struct Reading {
    at: Instant,
    /// By address, in small letters.
    cards: HashMap<String, Card>,
}

impl LocalPublicKeyDirectory {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), read: Arc::default() }
    }

    pub(super) async fn find(&self, address: &Address) -> anyhow::Result<Option<Card>> {
        let (folder, address) = (self.clone(), address.as_str().to_ascii_lowercase());
        Ok(spawn_blocking(move || folder.find_now(&address)).await??)
    }

    fn find_now(&self, address: &str) -> io::Result<Option<Card>> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let reading = match read.take().filter(|reading| reading.at.elapsed() < RENEWED) {
            Some(reading) => reading,
            None => Reading { at: Instant::now(), cards: read_all(&self.path)? },
        };
        Ok(read.insert(reading).cards.get(address).cloned())
    }
}

fn read_all(folder: &Path) -> io::Result<HashMap<String, Card>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(HashMap::new()),
        entries => entries?,
    };
    let mut cards = HashMap::new();
    for entry in entries {
        let path = entry?.path();
        if !path.is_file() {
            continue;
        }
        match read(&path) {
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

fn read(path: &Path) -> anyhow::Result<Card> {
    let size = fs::metadata(path)?.len();
    anyhow::ensure!(size <= MAX_BYTES, "the file has {size} bytes, the limit is {MAX_BYTES}");
    Ok(Card::parse(&fairpost::file_import::text(fs::File::open(path)?)?)?)
}
