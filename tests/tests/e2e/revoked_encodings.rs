//! Tests that a revocation covers a certificate whatever its signature, and outlasts the ledger.

use std::fs;

use fairpost::client::{Error, Reason};
use fairpost::identity::Identity;
use fairpost_api::v1::ListRevokedRequest;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, open, test_mail, wait_for_epoch_start};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, IsCa, Issuer, KeyPair, SanType,
};

/// A CA with a P-256 key, and two certificates for `person` that differ only in their signatures. All are PEM.
fn certify_twice(person: &Identity) -> (String, [String; 2]) {
    let (mut params, key) =
        (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (authority, issuer) = (params.self_signed(&key).unwrap().pem(), Issuer::new(params, key));
    let mut request = CertificateSigningRequestParams::from_pem(&person.request_csr().unwrap()).unwrap();
    request.params.subject_alt_names =
        vec![SanType::Rfc822Name(person.address().as_str().try_into().unwrap())];
    (authority, [(); 2].map(|()| request.signed_by(&issuer).unwrap().pem()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_revocation_outlasts_signatures_and_ledgers() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (mut people, dir) = (Parties::new(&cluster).unwrap(), cluster.path().display().to_string());
    let ((authority, [revoked, twin]), file) = (certify_twice(&people.recipient), format!("{dir}/some.crt"));
    assert_ne!(revoked, twin);
    fs::write(&file, authority).unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["authority", "add", &file]).await.unwrap()).await;
    people.recipient.install(&twin, fairpost::now()).unwrap();
    let client = cluster.client(0).unwrap();
    let [mut before, after] =
        [(); 2].map(|()| people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap());
    assert_eq!(open(&client, &people, &mut before).await.unwrap(), test_mail());

    // With one node down, each of the others has to confirm the revocation.
    cluster.kill(3).unwrap();
    fs::write(&file, revoked).unwrap();
    ctl(["cert", "revoke", "--dir", &dir, &file]).expect(0).await;
    let result = client.redeem(&people.recipient, &after).await;
    assert!(
        matches!(&result, Err(Error::Rejected(rejection)) if rejection.reason == Reason::Certificate),
        "{result:?}"
    );
    assert!(client.revocation(&people.recipient).await.unwrap().is_some());

    (0..3).for_each(|node| cluster.kill(node).unwrap());
    for node in 0..3 {
        for database in ["ledger", "log"] {
            fs::remove_dir_all(cluster.data_directory(node).join("epochs/1/data").join(database)).unwrap();
        }
        cluster.launch(node).unwrap();
        let listed = async || {
            let request = ListRevokedRequest { epoch: 1, ..Default::default() };
            HandoverClient::new(cluster.operator_channel(node).ok()?).list_revoked(request).await.ok()
        };
        assert_eq!(
            eventually("the node's list of revocations", listed).await.unwrap().into_inner().revoked.len(),
            1
        );
        cluster.kill(node).unwrap();
    }
}
