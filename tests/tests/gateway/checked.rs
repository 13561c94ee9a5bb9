//! Tests how `fairpost-gateway check` assesses a real web server's TLS certificate. The certificates come from a CA
//! that only this test's processes trust.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use fairpost_tests::binary;
use serde_json::Value;

/// Serves HTTPS with the certificate and key in `web.pem`, and prints its port.
const SERVER_SCRIPT: &str = "
import http.server, ssl
server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), http.server.SimpleHTTPRequestHandler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain('web.pem')
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
print(server.server_port, flush=True)
server.serve_forever()
";

struct WebServer {
    process: Child,
    port: u16,
}

impl WebServer {
    /// Starts a server with a certificate for `name`, issued `age` days ago and valid for `lasts` days.
    fn start(directory: &Path, name: &str, age: u32, lasts: u32) -> Self {
        shell(
            directory,
            &format!(
                "openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=web -keyout key.pem -out web.csr
                 echo 'subjectAltName = DNS:{name}' > web.ext
                 faketime '-{age} days' openssl x509 -req -in web.csr -CA ca.crt -CAkey ca.key -days {lasts} -extfile web.ext -out web.crt
                 cat key.pem web.crt > web.pem"
            ),
        );
        let mut python = Command::new("python3");
        python
            .args(["-c", SERVER_SCRIPT])
            .current_dir(directory)
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = python.spawn().unwrap();
        let mut port = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut port).unwrap();
        Self { process, port: port.trim().parse().unwrap() }
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn shell(directory: &Path, script: &str) {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Returns the finding of `check` about a `pickup.url` that points to this port.
fn check_pickup_url(directory: &Path, port: u16) -> Value {
    // A closed port in place of Postfix, so that the relay's check fails at once.
    let relay = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).unwrap();
    let config = format!(
        "domain = 'certified.example.org'\ncustomers = ['example.org']\nclusters = [{{ name = 'one', trust = 'cluster.trust' }}]\n\
         [relay]\naddress = '{relay}'\n\
         [pickup]\nlisten = '127.0.0.1:0'\nurl = 'https://localhost:{port}'\nauthority = 'ca'\n"
    );
    std::fs::write(directory.join("gateway.toml"), config).unwrap();
    let mut command = Command::new(binary("fairpost-gateway"));
    command.args(["check", "--config", "gateway.toml", "--timeout", "60", "--all", "-o", "json"]);
    let output =
        command.env("SSL_CERT_FILE", "ca.crt").env_remove("SSL_CERT_DIR").current_dir(directory).output();
    let output = output.unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let mut findings = report["checks"].as_array().unwrap().iter();
    findings.find(|finding| finding["subject"] == "pickup.url").unwrap().clone()
}

#[test]
fn check_reports_an_expiring_or_invalid_tls_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    shell(
        directory,
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj '/CN=Test CA' -days 90 -keyout ca.key -out ca.crt",
    );
    // Each is at least a day old: faketime's offset can be a second too large, which would make a new one not yet
    // valid.
    for (name, age, lasts, level, expected_text) in [
        ("localhost", 1, 90, "ok", "its certificate is valid"),
        ("localhost", 1, 10, "warning", "expires in "),
        ("localhost", 20, 10, "failure", "expired"),
        ("pickup.example.org", 1, 90, "failure", "not valid for name"),
    ] {
        let server = WebServer::start(directory, name, age, lasts);
        let finding = check_pickup_url(directory, server.port);
        assert_eq!(finding["level"], level, "{finding}");
        assert!(finding["found"].as_str().unwrap().contains(expected_text), "{finding}");
    }
}
