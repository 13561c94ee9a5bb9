//! Test fixture: a PostgreSQL server on a Unix socket in a temporary directory. The process-level tests also include
//! this file.

use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs, thread};

/// The user and group `nobody`.
const NOBODY: u32 = 65534;

pub(crate) struct Server {
    folder: tempfile::TempDir,
    programs: PathBuf,
    process: Child,
}

impl Server {
    pub(crate) fn start() -> Self {
        let programs = find_programs().expect("PostgreSQL is missing: run `tools/setup test`");
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        fs::create_dir(&data).unwrap();
        if is_root(&data) {
            fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
            chown(&data, Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let mut made = program(&programs.join("initdb"), &data);
        made.args(["--auth=trust", "--username=gateway", "--encoding=UTF8", "--no-sync"]);
        let made = made.output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));

        let mut server = program(&programs.join("postgres"), &data);
        server.args(["-c", "listen_addresses=", "-c", "fsync=off", "-k"]).arg(&data);
        let server = server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = server.spawn().unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap());
        let mut said = String::new();
        while !said.contains("ready to accept connections") {
            assert!(log.read_line(&mut said).unwrap() > 0, "{said}");
        }
        // It would wait for somebody to read.
        thread::spawn(move || log.read_to_end(&mut Vec::new()));
        Self { folder, programs, process }
    }

    /// Returns the URL of the database `name`. An empty database named `postgres` exists from the start.
    pub(crate) fn address(&self, name: &str) -> String {
        let socket = self.folder.path().join("data").display().to_string().replace('/', "%2F");
        format!("postgres://gateway@{socket}/{name}")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Killed, it would leave shared memory behind.
        let data = self.folder.path().join("data");
        let _ = program(&self.programs.join("pg_ctl"), &data)
            .args(["stop", "--mode=immediate", "--silent"])
            .status();
        let _ = self.process.wait();
    }
}

/// One of PostgreSQL's programs, for this data folder. They refuse to run as root.
fn program(path: &Path, data: &Path) -> Command {
    let mut program = Command::new(path);
    program.current_dir("/").env("LC_ALL", "C").arg("-D").arg(data);
    if is_root(Path::new("/proc/self")) {
        program.uid(NOBODY).gid(NOBODY);
    }
    program
}

/// Whether whoever made this is root.
fn is_root(made: &Path) -> bool {
    fs::metadata(made).unwrap().uid() == 0
}

/// The folder with `initdb` and `postgres`: in the PATH, or where Debian has them.
fn find_programs() -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let debian = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = debian.map(|version| version.path().join("bin"));
    let is_there =
        |folder: &PathBuf| ["initdb", "postgres"].iter().all(|name| Path::new(folder).join(name).exists());
    env::split_paths(&path).chain(debian).find(is_there)
}
