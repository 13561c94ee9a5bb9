//! A small file system that a test can fill, or put over a directory.

use std::fs;
use std::path::PathBuf;

use fairpost_tests::fault_injection::command;

/// An empty file system at this path, until it is dropped.
pub(crate) struct Mount(pub(crate) String);

impl Mount {
    pub(crate) fn new(path: PathBuf) -> Self {
        fs::create_dir_all(&path).unwrap();
        let path = path.display().to_string();
        command("mount", ["-t", "tmpfs", "-o", "size=64m,mode=700", "none", &path]).unwrap();
        Self(path)
    }

    /// Fails while it holds more than `size`.
    pub(crate) fn resize(&self, size: &str) -> anyhow::Result<()> {
        command("mount", ["-o", &format!("remount,size={size}"), &self.0]).map(drop)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        drop(command("umount", ["--lazy", &self.0]));
    }
}
