//! Test fixture: SeaweedFS, a real S3 server, on loopback. The process-level tests also include this file.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs, thread};

/// What it opens a port for; each part has one more for gRPC.
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];

pub(crate) struct Server {
    _folder: tempfile::TempDir,
    process: Child,
    pub(crate) endpoint: String,
}

impl Server {
    /// Starts a server with an empty bucket that `key` and `secret` can access. Storing the first file takes about 20
    /// s, because the server waits for volumes from a previous run.
    pub(crate) fn start(bucket: &str, key: &str, secret: &str) -> Self {
        let program = find_program().expect("SeaweedFS is missing: run `tools/setup test`");
        let folder = tempfile::tempdir().unwrap();
        let config = serde_json::json!({ "identities": [{
            "name": "gateway",
            "credentials": [{ "accessKey": key, "secretKey": secret }],
            "actions": ["Admin"],
        }] });
        fs::write(folder.path().join("s3.json"), config.to_string()).unwrap();

        // Between choosing ports and using them somebody else may take one.
        let (process, port) = (0..5).find_map(|_| launch(&program, folder.path())).expect("free ports");
        let endpoint = format!("http://127.0.0.1:{port}");
        let mut made = Command::new("curl");
        made.args(["-sS", "--fail-with-body", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        let made =
            made.args(["--user", &format!("{key}:{secret}"), &format!("{endpoint}/{bucket}")]).output();
        let made = made.unwrap();
        assert!(made.status.success(), "{made:?}");
        Self { _folder: folder, process, endpoint }
    }
}

/// Starts all parts; gives the port for S3, or none if one of the ports was taken meanwhile.
fn launch(program: &Path, folder: &Path) -> Option<(Child, u16)> {
    // All are bound at the same time, so that they differ.
    let free: Vec<_> = (0..2 * PARTS.len()).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let ports: Vec<u16> = free.iter().map(|listener| listener.local_addr().unwrap().port()).collect();
    drop(free);
    let mut server = Command::new(program);
    server.args(["server", "-filer", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-dir=."]);
    server.args([
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=64",
    ]);
    for (part, ports) in PARTS.iter().zip(ports.chunks(2)) {
        server.args([format!("-{part}.port={}", ports[0]), format!("-{part}.port.grpc={}", ports[1])]);
    }
    let server = server.current_dir(folder).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut process = server.spawn().unwrap();
    let mut log = BufReader::new(process.stderr.take().unwrap());
    let mut said = String::new();
    while !said.contains("Start Seaweed S3 API Server") {
        if log.read_line(&mut said).unwrap() == 0 {
            assert!(said.contains("address already in use"), "{said}");
            process.wait().unwrap();
            return None;
        }
    }
    // It would wait for somebody to read.
    thread::spawn(move || log.read_to_end(&mut Vec::new()));
    Some((process, ports[ports.len() - 2]))
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// In the target folder, where `tools/setup test` puts it, or installed.
fn find_program() -> Option<PathBuf> {
    let own = env::current_exe().unwrap();
    let unpacked = own.ancestors().nth(3).map(|target| target.join("seaweedfs/bin"));
    let installed = env::var_os("PATH").unwrap_or_default();
    let folders = unpacked.into_iter().chain(env::split_paths(&installed));
    folders.map(|folder| folder.join("weed")).find(|program| program.is_file())
}
