//! Tests that neither `fairpostctl` nor a server pretends to revoke a trust anchor.

use fairpost_ops::operator::{OperatorCredentials, read_key};
use fairpost_ops::revocation;
use fairpost_tests::{Cluster, Settings, ctl};

#[tokio::test(flavor = "multi_thread")]
async fn revoking_an_anchor_names_the_right_command() {
    let cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let (anchor, key) = (cluster.ca_directory().join("ca.crt"), cluster.path().join("operator/operator.key"));
    let (dir, file) = (cluster.path().display().to_string(), anchor.display().to_string());
    for flags in [&[][..], &["--only-approve"]] {
        let output = ctl(["cert", "revoke", "--dir", &dir, &file]).args(flags).output().await.unwrap();
        assert!(output.code == Some(1) && output.err.contains("fairpostctl authority remove"), "{output:?}");
    }

    // An older `fairpostctl` would send the request, so the server must refuse it too.
    let mut approved = revocation::read(&anchor, cluster.trust.cluster()).unwrap();
    approved.approve(&read_key(&key).unwrap());
    let operator = OperatorCredentials::open(&key).unwrap();
    let error = revocation::revoke(cluster.trust.view(), &operator, &approved).await.unwrap_err();
    assert!(matches!(error, revocation::Error::Refused { .. }), "{error}");
    assert!(error.to_string().contains("fairpostctl authority remove"), "{error}");
}
