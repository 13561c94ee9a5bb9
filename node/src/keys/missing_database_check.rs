//! Refuses to start if a key share has been used, but its databases are missing.

use super::{Error, KeyShareProvider};
use crate::config::Config;
use crate::store::DataDir;

/// Checks that a node whose share has been used does not start with an empty data directory. Its disk may just be
/// unmounted, and starting without the data would permanently lose the record of what it has signed.
///
/// A directory from which only a part was removed passes: a removed ledger is restored automatically.
pub fn expect_data(config: &Config, share: &(impl KeyShareProvider + ?Sized)) -> Result<(), Error> {
    let is_bound = share.witness().is_some();
    if is_bound && !DataDir::is_known(&config.data) {
        return Err(Error::NoData { data: config.data.clone(), share: config.share.clone() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::keys::KeyShareFile;
    use crate::store::DatabaseKind;
    use crate::testing::TestSigners;

    #[test]
    fn a_used_share_refuses_an_empty_data_directory() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name: &str| folder.path().join(name);
        let config = Config { data: file("data"), share: file("share.toml"), ..config };
        KeyShareFile::create(&config.share, &world.view, "n1", &world.shares[0]).unwrap();
        let mut share = KeyShareFile::open(&config.share, &world.view, "n1").unwrap();
        expect_data(&config, &share).expect("an unused share needs no data");

        share.bind([7; 16]).unwrap();
        let error = expect_data(&config, &share).unwrap_err().to_string();
        assert!(error.contains("is the disk mounted?") && error.contains("data"), "{error}");
        // Neither an empty file system nor the leftovers of a refused start count as data.
        for name in ["data/lost+found", "data/ceremony"] {
            fs::create_dir_all(file(name)).unwrap();
            expect_data(&config, &share).unwrap_err();
        }
        for store in DatabaseKind::ALL {
            let database = config.data.join(store.name());
            fs::create_dir(&database).unwrap();
            expect_data(&config, &share).expect("any one database counts as data");
            fs::remove_dir(&database).unwrap();
        }
    }
}
