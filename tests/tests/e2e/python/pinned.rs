//! Tests the first steps of a third-party client: pinning a server's certificate, and listing its gRPC services.

use std::ffi::OsStr;
use std::path::Path;

use fairpost_tests::Cluster;
use tonic_reflection::pb::v1alpha::ServerReflectionRequest;
use tonic_reflection::pb::v1alpha::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1alpha::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1alpha::server_reflection_response::MessageResponse;

use super::runner::Python;

/// Connects as any program does that has the certificate as its only root: once over Python's TLS, once over gRPC's.
const CONNECT: &str = r#"
import socket, ssl, sys
import grpc
from cryptography import x509

address, other, pem = *sys.argv[1:3], open(sys.argv[3]).read()
host, port = address.rsplit(":", 1)
context = ssl.create_default_context(cadata=pem)
with socket.create_connection((host, int(port)), 10) as plain:
    context.wrap_socket(plain, server_hostname=host).close()
# Another server has another certificate.
with socket.create_connection((other.rsplit(":", 1)[0], int(other.rsplit(":", 1)[1])), 10) as plain:
    try:
        context.wrap_socket(plain, server_hostname=host)
    except ssl.SSLCertVerificationError:
        pass
    else:
        sys.exit("it takes another server")
with grpc.secure_channel(address, grpc.ssl_channel_credentials(root_certificates=pem.encode())) as channel:
    grpc.channel_ready_future(channel).result(timeout=30)
"#;

/// Checks that other TLS libraries accept the output of `fairpostctl cert show` as a root certificate.
pub(super) async fn the_shown_certificate_is_a_root(python: &Python, cluster: &Cluster, desk: &Path) {
    let [first, second, ..] = cluster.trust.view().members() else { panic!("a cluster of one") };
    let trust = desk.join("cluster.trust");
    let shown = |words: Vec<String>| async move {
        let words = ["cert", "show"].map(str::to_owned).into_iter().chain(words);
        fairpost_tests::run("fairpostctl", words, b"").await.unwrap()
    };
    let of = |name: &str| vec!["--cluster".to_owned(), trust.display().to_string(), name.to_owned()];
    let asked = shown(of(&first.name)).await;
    assert_eq!(asked.code, Some(0), "{}", asked.err);
    let config = cluster.path().join(&first.name).join("fairpostd.toml");
    let read = shown(vec!["--config".to_owned(), config.display().to_string()]).await;
    assert_eq!((read.code, &read.out), (Some(0), &asked.out), "{}", read.err);
    std::fs::write(desk.join("pinned.pem"), &asked.out).unwrap();
    let words = ["-c", CONNECT, &first.address, &second.address, "pinned.pem"].map(OsStr::new);
    let ended = python.run(&words, desk).await;
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    let nobody = shown(of("nobody")).await;
    assert!(nobody.code == Some(64) && nobody.err.contains(&first.name), "{}", nobody.err);
}

/// Checks gRPC reflection `v1alpha`, the only version that some clients support, including Python's.
pub(super) async fn services_are_listed_by_reflection_v1alpha(cluster: &Cluster) {
    let mut reflection = ServerReflectionClient::new(cluster.channel(0).unwrap());
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let asked = tokio_stream::once(ServerReflectionRequest { host: String::new(), message_request });
    let mut answers = reflection.server_reflection_info(asked).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().and_then(|answer| answer.message_response);
    let Some(MessageResponse::ListServicesResponse(list)) = answer else { panic!("{answer:?}") };
    assert!(list.service.iter().any(|service| service.name == "fairpost.v1.Exchange"), "{list:?}");
}
