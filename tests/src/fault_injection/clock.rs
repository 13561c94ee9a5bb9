//! Shifts a running node's clock with libfaketime.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// The clock of the processes that run with its [`Clock::environment`]. It shifts only the wall clock, not the
/// monotonic clock.
pub struct Clock {
    file: PathBuf,
    library: PathBuf,
}

impl Clock {
    /// Creates a clock with a zero offset, which is stored in `file`.
    pub fn create(file: &Path) -> anyhow::Result<Self> {
        let directories = fs::read_dir("/usr/lib")?.filter_map(|entry| Some(entry.ok()?.path()));
        let library = directories
            .map(|directory| directory.join("faketime/libfaketimeMT.so.1"))
            .find(|library| library.is_file())
            .context("libfaketime is missing; `tools/setup test` installs it (Debian: faketime)")?;
        let clock = Self { file: file.to_owned(), library };
        clock.set_offset(0)?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(OsString, OsString)> {
        let set = |name: &str, value: &Path| (OsString::from(name), value.as_os_str().to_owned());
        vec![
            set("LD_PRELOAD", &self.library),
            set("FAKETIME_TIMESTAMP_FILE", &self.file),
            set("FAKETIME_NO_CACHE", Path::new("1")),
            set("FAKETIME_DONT_FAKE_MONOTONIC", Path::new("1")),
            set("DONT_FAKE_MONOTONIC", Path::new("1")),
        ]
    }

    /// Sets the offset from the real time. A negative offset puts the clock behind.
    pub fn set_offset(&self, millis: i64) -> anyhow::Result<()> {
        let new = self.file.with_extension("new");
        let sign = if millis < 0 { '-' } else { '+' };
        let millis = millis.unsigned_abs();
        fs::write(&new, format!("{sign}{}.{:03}\n", millis / 1000, millis % 1000))?;
        Ok(fs::rename(new, &self.file)?)
    }
}
