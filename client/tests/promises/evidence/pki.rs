//! A test CA with an OCSP responder, a CRL and a time-stamp service, all run by OpenSSL behind one HTTP port on
//! loopback.

use std::fs;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::run;

pub(super) const RSA: &str = "rsa:2048";
pub(super) const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

const CONFIGURATION: &str = "
[ca]
default_ca = own
[own]
database = index.txt
new_certs_dir = .
certificate = ca.pem
private_key = ca.key
rand_serial = yes
default_md = sha256
default_days = 30
default_crl_days = 7
policy = names
[names]
commonName = supplied
[tsa]
default_tsa = service
[service]
serial = tsa.serial
signer_cert = tsa.pem
signer_key = tsa.key
certs = tsa.chain
signer_digest = sha256
default_policy = 1.2.3.4
digests = sha256
clock_precision_digits = 3
[stamps]
keyUsage = critical,digitalSignature,nonRepudiation
extendedKeyUsage = critical,timeStamping
authorityInfoAccess = OCSP;URI:URL/ocsp
[ocsp]
keyUsage = critical,digitalSignature,nonRepudiation
authorityInfoAccess = OCSP;URI:URL/ocsp
[crl]
keyUsage = critical,digitalSignature,nonRepudiation
authorityInfoAccess = OCSP;URI:URL/down
crlDistributionPoints = URI:URL/crl
[down]
authorityInfoAccess = OCSP;URI:URL/down
";

pub(super) struct Pki {
    folder: PathBuf,
    pub(super) url: String,
    _server: JoinSet<()>,
}

impl Pki {
    /// Serves `/tsa`, `/ocsp` and `/crl`. `/replay` repeats the last response, `/down` returns 503, and `/html` returns
    /// a web page.
    pub(super) async fn start(folder: &Path) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        fs::write(folder.join("openssl.cnf"), CONFIGURATION.replace("URL", &url)).unwrap();
        fs::write(folder.join("index.txt"), "").unwrap();
        let (mut server, shared) = (JoinSet::new(), folder.to_owned());
        server.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                serve(&shared, stream).await;
            }
        });
        let pki = Self { folder: folder.to_owned(), url, _server: server };
        let usage = "-addext keyUsage=critical,keyCertSign,cRLSign,digitalSignature";
        pki.openssl(&format!(
            "req -x509 -newkey {P256} -nodes -keyout ca.key -out ca.pem -subj /CN=Root {usage}"
        ));
        pki.issue("tsa", RSA, "-extensions stamps");
        pki
    }

    pub(super) fn openssl(&self, line: &str) {
        run(&self.folder, "openssl", line).expect(0);
    }

    /// Issues a certificate, and writes `NAME.key`, `NAME.pem` and `NAME.chain`.
    pub(super) fn issue(&self, name: &str, key: &str, options: &str) {
        self.openssl(&format!(
            "req -newkey {key} -nodes -keyout {name}.key -out request.pem -subj /CN={name}"
        ));
        self.openssl(&format!(
            "ca -config openssl.cnf -batch -notext -in request.pem -out {name}.pem {options}"
        ));
        fs::write(
            self.folder.join(format!("{name}.chain")),
            self.read(&format!("{name}.pem")) + &self.read("ca.pem"),
        )
        .unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap()
    }
}

async fn serve(folder: &Path, stream: TcpStream) {
    let (mut stream, mut head, mut body) = (BufReader::new(stream), String::new(), Vec::new());
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let length =
        head.to_lowercase().lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    (&mut stream).take(length.unwrap_or(0)).read_to_end(&mut body).await.unwrap();
    fs::write(folder.join("request.der"), body).unwrap();
    let answer = |lines: &[&str]| {
        lines.iter().for_each(|line| drop(run(folder, "openssl", line).expect(0)));
        fs::read(folder.join("answer.der")).unwrap()
    };
    let (status, body) = match head.split(' ').nth(1).unwrap_or_default() {
        "/tsa" => (200, answer(&["ts -reply -config openssl.cnf -queryfile request.der -out answer.der"])),
        "/ocsp" => (
            200,
            answer(&["ocsp -index index.txt -CA ca.pem -rsigner ca.pem -rkey ca.key -ndays 7 \
                  -reqin request.der -respout answer.der"]),
        ),
        "/crl" => (
            200,
            answer(&[
                "ca -config openssl.cnf -gencrl -out crl.pem",
                "crl -in crl.pem -outform DER -out answer.der",
            ]),
        ),
        "/replay" => (200, answer(&[])),
        "/html" => (200, b"<html>Log in</html>".to_vec()),
        "/down" => (503, Vec::new()),
        _ => (404, Vec::new()),
    };
    let fields = "Content-Type: application/timestamp-reply\r\nConnection: close";
    let head = format!("HTTP/1.1 {status} X\r\n{fields}\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
}
