//! Calls every gRPC method with an auditor's key, so that a new method can't be open to auditors unnoticed.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::{EncodePrivateKey as _, EncodePublicKey as _};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::audit_client::AuditClient;
use fairpost_api::v1::{GetBlamesRequest, GetExchangeRequest};
use fairpost_proto::cert_chain::key_id;
use fairpost_tests::{Cluster, Settings, member_channel, raft_group_request, wait_for_epoch_start};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::Code;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

const STATUS_METHODS: &str = "Admin/GetBlames Admin/GetMetrics Admin/GetNodeStatus Audit/GetExchange \
    Audit/ListExchanges Conditions/GetConditions Handover/ListRevoked History/GetHoldings Storage/GetStorageStatus";
const PERSONAL_DATA_METHODS: &str = "Admin/GetRefusals Audit/ExportEvidence \
    Handover/GetRevocations History/ExportLog History/ListVerdictRecords";

/// The methods, other than the public ones, that do not refuse this caller.
async fn permitted_methods(cluster: &Cluster, channel: &Channel) -> BTreeSet<String> {
    let files = FileDescriptorSet::decode(fairpost_api::FILE_DESCRIPTOR_SET).unwrap().file;
    let mut methods = BTreeSet::new();
    let services = files.iter().flat_map(|file| &file.service);
    for service in services.filter(|it| !["Cluster", "Exchange", "Revocations"].contains(&it.name())) {
        for method in &service.method {
            let (name, mut client) =
                (format!("{}/{}", service.name(), method.name()), Grpc::new(channel.clone()));
            client.ready().await.unwrap();
            let (request, path) =
                (raft_group_request(cluster.trust.cluster(), ()), format!("/fairpost.v1.{name}"));
            let response = client
                .server_streaming(request, path.parse().unwrap(), ProstCodec::<(), ()>::default())
                .await;
            if !response
                .is_err_and(|status| matches!(status.code(), Code::PermissionDenied | Code::Unimplemented))
            {
                methods.insert(name);
            }
        }
    }
    methods
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_auditor_key_only_reads() {
    let key = SigningKey::from_bytes(&[9; 32]);
    let reader = key_id(&key.verifying_key()).to_string();
    let mut cluster = Cluster::create(Settings { skew_millis: 2000, ..Settings::default() }).unwrap();
    cluster
        .edit_configs(|config| config.evidence_readers.extend((config.name == "n2").then(|| reader.clone())))
        .unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_healthy().await.unwrap();
    let [plain, opted_in] = [0, 1].map(|node| member_channel(&cluster, &key, node).unwrap());
    assert_eq!(
        permitted_methods(&cluster, &opted_in).await,
        BTreeSet::new(),
        "a server's own setting grants no access without the operators"
    );

    let public = cluster.path().join("auditor.pub").display().to_string();
    fs::write(&public, key.verifying_key().to_public_key_pem(Default::default()).unwrap()).unwrap();
    let applied = cluster.reconfigure(&["auditor", "add", &public]).await.unwrap();
    assert!(format!("{applied:?}").contains("`evidence_readers`"), "{applied:?}");
    wait_for_epoch_start(&applied).await;
    for node in 0..4 {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    let names = |list: &str| list.split(' ').map(str::to_owned).collect::<BTreeSet<_>>();
    assert_eq!(permitted_methods(&cluster, &plain).await, names(STATUS_METHODS));
    assert_eq!(
        permitted_methods(&cluster, &opted_in).await,
        &names(STATUS_METHODS) | &names(PERSONAL_DATA_METHODS)
    );
    for (channel, refusal) in [(plain, Some(Code::PermissionDenied)), (opted_in.clone(), None)] {
        let request = GetExchangeRequest { exchange: vec![0; 32], addresses: true };
        let addresses = AuditClient::new(channel.clone()).get_exchange(request).await.err();
        let evidence =
            AdminClient::new(channel).get_blames(GetBlamesRequest { member: "n3".into() }).await.err();
        assert_eq!([addresses, evidence].map(|status| Some(status?.code())), [refusal; 2]);
    }

    let private = public.replace(".pub", ".key");
    fs::write(&private, key.to_pkcs8_pem(Default::default()).unwrap()).unwrap();
    fs::set_permissions(&private, fs::Permissions::from_mode(0o600)).unwrap();
    let scrubbed = cluster.ctl(&format!("storage scrub --operator {private}")).await.unwrap();
    assert_eq!(scrubbed.code, Some(1), "{scrubbed:?}");
    // A backup needs only one member that lists the auditor as an evidence reader.
    let saved = cluster.ctl(&format!("backup save --operator {private} {private}.backup")).await.unwrap();
    assert!(saved.code == Some(0) && format!("{saved:?}").contains("n1 refuses"), "{saved:?}");

    wait_for_epoch_start(&cluster.reconfigure(&["auditor", "remove", &reader]).await.unwrap()).await;
    assert_eq!(permitted_methods(&cluster, &opted_in).await, BTreeSet::new());
}
