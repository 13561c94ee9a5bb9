//! A member's servers on this machine. After a change the server of the next epoch runs beside the old one, and the owner goes on naming the one
//! configuration that the unit has: commands find the others from there.

use std::path::{Path, PathBuf};

use fairpost_node::config::Config;
use fairpost_node::epochs::known::Files;
use fairpost_node::epochs::{beside, joining};

use crate::settings::Error;

/// How far a server is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It waits for its epoch.
    Joining,
    /// It has a share, or should have one.
    Serving,
    /// It only runs the next one.
    Retired,
}

/// One of them.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its configuration's file.
    pub path: PathBuf,
    /// How far it is.
    pub stage: Stage,
}

/// The server with this configuration and those that it runs, the oldest first. What can't be read ends the list, for whoever uses it to explain.
pub fn all(config: &Path) -> Vec<Server> {
    let (mut servers, mut next) = (Vec::<Server>::new(), Some(config.to_owned()));
    while let Some(path) = next.filter(|next| servers.iter().all(|known| known.path != *next)) {
        let config = Config::load_from_outside(&path).ok();
        let stage = match &config {
            Some(config) if Files::new(&config.data).is_retired() => Stage::Retired,
            Some(config) if joining::due(config).is_ok_and(|due| !due.is_nothing()) => Stage::Joining,
            _ => Stage::Serving,
        };
        next = config.and_then(|config| beside::next_config(&config.data));
        servers.push(Server { path, stage });
    }
    servers
}

/// The configurations of those that have not retired, the oldest first.
///
/// # Errors
///
/// [`Error::Retired`] if there is none.
pub fn running(config: &Path) -> Result<Vec<PathBuf>, Error> {
    let running = all(config).into_iter().filter(|server| server.stage != Stage::Retired);
    let running: Vec<_> = running.map(|server| server.path).collect();
    if running.is_empty() { Err(Error::Retired { path: config.to_owned() }) } else { Ok(running) }
}

/// The same without one that still waits for its epoch, unless there is no other.
///
/// # Errors
///
/// As [`running`].
pub fn serving(config: &Path) -> Result<Vec<PathBuf>, Error> {
    let serving = all(config).into_iter().filter(|server| server.stage == Stage::Serving);
    let serving: Vec<_> = serving.map(|server| server.path).collect();
    if serving.is_empty() { running(config) } else { Ok(serving) }
}

/// The configuration of the newest that serves.
///
/// # Errors
///
/// As [`running`].
pub fn newest(config: &Path) -> Result<PathBuf, Error> {
    Ok(serving(config)?.pop().unwrap_or_else(|| config.to_owned()))
}
