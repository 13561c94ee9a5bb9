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

const OPENSSL_CONFIG: &str = "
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
unique_subject = no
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
other_policies = 1.2.3.5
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
[large]
crlDistributionPoints = URI:URL/large.crl
[odd]
1.2.3.4 = critical,DER:0500
[authority]
basicConstraints = critical,CA:true
keyUsage = critical,keyCertSign,cRLSign,digitalSignature
authorityInfoAccess = OCSP;URI:URL/ocsp,caIssuers;URI:URL/ca.pem
[qualified]
keyUsage = critical,nonRepudiation
certificatePolicies = critical,0.4.0.194112.1.3
1.3.6.1.5.5.7.1.3 = critical,DER:300A3008060604008E460101
authorityInfoAccess = OCSP;URI:URL/sub-ocsp,caIssuers;URI:URL/sub.p7c
[leaf_stamps]
extendedKeyUsage = critical,timeStamping
authorityInfoAccess = caIssuers;URI:URL/sub.p7c,OCSP;URI:URL/sub-ocsp
[responder]
extendedKeyUsage = OCSPSigning
noCheck = yes
[responder_with_crl]
extendedKeyUsage = OCSPSigning
crlDistributionPoints = URI:URL/sub-crl
[bare_responder]
extendedKeyUsage = OCSPSigning
";

pub(super) fn curve(name: &str) -> String {
    format!("ec -pkeyopt ec_paramgen_curve:{name}")
}

pub(super) struct Pki {
    pub(super) folder: PathBuf,
    pub(super) url: String,
    _server: JoinSet<()>,
}

impl Pki {
    /// Serves `/tsa`, `/ocsp` and `/crl`. `/replay` repeats the last response, `/down` returns 503, and `/html` returns
    /// a web page. `/NAME` returns the file `NAME`, or runs the commands in `NAME.route`, whose paragraphs take turns.
    pub(super) async fn start(folder: &Path) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        fs::write(folder.join("openssl.cnf"), OPENSSL_CONFIG.replace("URL", &url)).unwrap();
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

    /// Issues an intermediate CA, which then answers for the profiles `qualified` and `leaf_stamps`.
    pub(super) fn add_ca(&self, name: &str, key: &str) {
        self.issue(name, key, "-extensions authority");
        self.openssl(&format!("crl2pkcs7 -nocrl -certfile {name}.pem -outform DER -out sub.p7c"));
        let signer = format!("-CA {name}.pem -rsigner {name}.pem -rkey {name}.key -rmd sha384 -ndays 7");
        self.write(
            "sub-ocsp.route",
            format!("openssl ocsp -index index.txt {signer} -reqin request.der -respout answer.der"),
        );
        self.write(
            "sub-crl.route",
            format!(
                "openssl ca -config openssl.cnf -gencrl -cert {name}.pem -keyfile {name}.key -out answer.der"
            ),
        );
    }

    /// Serves time stamps at `/NAME` that are in BER, and have only the signer's certificate.
    pub(super) fn add_timestamp_unit(&self, name: &str, digest: &str) {
        // OpenSSL 3.0 can't stream with options for the key.
        let ber = if digest.contains("-keyopt") { "" } else { "-stream" };
        let route = format!(
            "openssl ts -reply -config openssl.cnf -queryfile request.der -token_out -out token.der
             openssl cms -verify -noverify -binary -inform DER -in token.der -out info.der
             openssl cms -sign -cades -binary -nodetach {ber} -econtent_type id-smime-ct-TSTInfo -in info.der \
                 -outform DER -out granted.der -signer {name}.pem -inkey {name}.key -md {digest}"
        );
        self.write(&format!("{name}.route"), route);
    }

    pub(super) fn request_count(&self, name: &str) -> usize {
        request_count(&self.folder, name)
    }

    pub(super) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.folder.join(name), bytes).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap()
    }
}

fn request_count(folder: &Path, name: &str) -> usize {
    fs::read_to_string(folder.join(format!("{name}.count"))).map_or(0, |count| count.parse().unwrap())
}

fn run_route(folder: &Path, name: &str, request_index: usize) -> Option<Vec<u8>> {
    let route = fs::read_to_string(folder.join(format!("{name}.route"))).ok()?;
    for (program, line) in
        route.split("\n\n").cycle().nth(request_index)?.lines().filter_map(|line| line.trim().split_once(' '))
    {
        run(folder, program, line).expect(0);
    }
    if route.contains("granted.der") {
        let token = fs::read(folder.join("granted.der")).unwrap();
        return Some([&b"\x30\x80\x30\x03\x02\x01\x00"[..], &token, b"\0\0"].concat());
    }
    fs::read(folder.join("answer.der")).ok()
}

async fn serve(folder: &Path, stream: TcpStream) {
    let (mut stream, mut head, mut body) = (BufReader::new(stream), String::new(), Vec::new());
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let length =
        head.to_lowercase().lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    (&mut stream).take(length.unwrap_or(0)).read_to_end(&mut body).await.unwrap();
    fs::write(folder.join("request.der"), body).unwrap();
    let openssl_response = |lines: &[&str]| {
        lines.iter().for_each(|line| drop(run(folder, "openssl", line).expect(0)));
        fs::read(folder.join("answer.der")).unwrap()
    };
    let path = head.split(' ').nth(1).unwrap();
    let (name, request_index) = (&path[1..], request_count(folder, &path[1..]));
    fs::write(folder.join(format!("{name}.count")), (request_index + 1).to_string()).unwrap();
    let (status, body) = match path {
        _ if folder.join(name).is_file() => (200, fs::read(folder.join(name)).unwrap()),
        "/tsa" => {
            (200, openssl_response(&["ts -reply -config openssl.cnf -queryfile request.der -out answer.der"]))
        }
        "/ocsp" => (
            200,
            openssl_response(&["ocsp -index index.txt -CA ca.pem -rsigner ca.pem -rkey ca.key -ndays 7 \
                  -reqin request.der -respout answer.der"]),
        ),
        "/crl" => (
            200,
            openssl_response(&[
                "ca -config openssl.cnf -gencrl -out crl.pem",
                "crl -in crl.pem -outform DER -out answer.der",
            ]),
        ),
        "/replay" => (200, openssl_response(&[])),
        "/html" => (200, b"<html>Log in</html>".to_vec()),
        "/down" => (503, Vec::new()),
        _ => run_route(folder, name, request_index).map_or((404, Vec::new()), |body| (200, body)),
    };
    let fields = "Content-Type: application/timestamp-reply\r\nConnection: close";
    let head = format!("HTTP/1.1 {status} X\r\n{fields}\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
}
