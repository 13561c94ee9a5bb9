//! Tests the first steps of a third-party client: pinning a server's certificate, and listing its gRPC services.

use std::ffi::OsStr;
use std::path::Path;

use fairpost_tests::{Cluster, ctl};
use tonic_reflection::pb::v1alpha::ServerReflectionRequest;
use tonic_reflection::pb::v1alpha::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1alpha::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1alpha::server_reflection_response::MessageResponse;

use super::runner::Python;

/// Connects with the certificate as the only root, first with Python's TLS and then with gRPC's.
const CONNECT_SCRIPT: &str = r#"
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
pub(super) async fn the_shown_certificate_is_a_root(python: &Python, cluster: &Cluster, work_dir: &Path) {
    let [first, second, ..] = cluster.trust.view().members() else { panic!("expected at least two members") };
    let trust = work_dir.join("cluster.trust");
    let cert_show =
        |args: Vec<String>| async move { ctl(["cert", "show"]).args(args).output().await.unwrap() };
    let remote_args = |name: &str| vec!["--cluster".to_owned(), trust.display().to_string(), name.to_owned()];
    let remote = cert_show(remote_args(&first.name)).await;
    assert_eq!(remote.code, Some(0), "{}", remote.err);
    let config = cluster.path().join(&first.name).join("fairpostd.toml");
    let local = cert_show(vec!["--config".to_owned(), config.display().to_string()]).await;
    assert_eq!((local.code, &local.out), (Some(0), &remote.out), "{}", local.err);
    std::fs::write(work_dir.join("pinned.pem"), &remote.out).unwrap();
    let args = ["-c", CONNECT_SCRIPT, &first.address, &second.address, "pinned.pem"].map(OsStr::new);
    let output = python.run(&args, work_dir).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    let unknown_member = cert_show(remote_args("nobody")).await;
    assert!(
        unknown_member.code == Some(64) && unknown_member.err.contains(&first.name),
        "{}",
        unknown_member.err
    );
}

/// Checks gRPC reflection `v1alpha`, the only version that some clients support, including Python's.
pub(super) async fn services_are_listed_by_reflection_v1alpha(cluster: &Cluster) {
    let mut reflection = ServerReflectionClient::new(cluster.channel(0).unwrap());
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let request = tokio_stream::once(ServerReflectionRequest { host: String::new(), message_request });
    let mut responses = reflection.server_reflection_info(request).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().and_then(|response| response.message_response);
    let Some(MessageResponse::ListServicesResponse(list)) = response else { panic!("{response:?}") };
    assert!(list.service.iter().any(|service| service.name == "fairpost.v1.Exchange"), "{list:?}");
}
