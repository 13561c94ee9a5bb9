//! Tests reconfiguration, the transition from one epoch of a cluster to the next, with real processes.

mod attacked_cluster;
mod catch_up;
mod closings;
mod hand_over;
mod healing;
mod health;
mod interrupted;
mod outlast_attacker;
mod replace_attacker;
mod retire;
pub(crate) mod revocations;
mod rogue;
mod slips;
mod starts;

use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost_api::v1::EndEpochRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_ops::operator::{self, OperatorCredentials};
use fairpost_ops::reconfiguration::{self, ApplyOptions};
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Digest, Protocol, Span, Timestamp, Verdict};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, open, parse_epoch_start, prove, test_mail,
    wait_for_epoch_start,
};

use crate::helpers::approved_change;

const HOUR: Span = Span::from_seconds(3600);

/// Waits until all servers are ready and have no alarms, except about the test machine's disk usage.
pub(crate) async fn wait_for_no_alarms(dir: &str) {
    let probe = async || {
        let output = ctl(["status", "--dir", dir, "-o", "json"]).output().await.ok()?;
        let report: serde_json::Value = serde_json::from_slice(&output.out).ok()?;
        let is_ready = report["nodes"].as_array()?.iter().all(|node| node["ready"] == true);
        let is_disk = |alarm: &serde_json::Value| Some(alarm["alarm"].as_str()?.starts_with("disk"));
        let alarms = report["alarm_details"].as_array()?;
        (is_ready && alarms.iter().all(|alarm| is_disk(alarm) == Some(true))).then_some(())
    };
    eventually("ready servers without alarms", probe).await.unwrap();
}

/// Starts the next epoch's servers and applies the reconfiguration. Returns these servers and the epoch's start time.
async fn start_next_epoch(cluster: &Cluster, names: &[&str]) -> (Cluster, Timestamp) {
    let mut next = cluster.prepare_successor(names).await.unwrap();
    next.launch_each(0..names.len()).unwrap();
    let applied = cluster.apply_change(&mut next).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}\n{}\n{}", next.log(0), cluster.log(0));
    next.wait_each_ready(0..names.len()).await.unwrap();
    (next, parse_epoch_start(&applied))
}

/// Like [`start_next_epoch`], but also waits until the old servers have transferred their mails, and all except those
/// in `dead` have erased their key shares.
async fn complete_next_epoch(cluster: &Cluster, names: &[&str], dead: &[&str]) -> Cluster {
    let (mut next, from) = start_next_epoch(cluster, names).await;
    next.wait_for_hand_over(dead).await.unwrap();
    // Applying the change again gives the same result.
    let (trust, reapplied) = (next.trust.to_bytes(), cluster.apply_change(&mut next).await.unwrap());
    assert_eq!(
        (reapplied.code, parse_epoch_start(&reapplied), next.trust.to_bytes()),
        (Some(0), from, trust),
        "{reapplied:?}"
    );
    wait_for_epoch_start(&reapplied).await;
    next
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn members_change_repeatedly_and_mails_still_open() {
    let mut first = Cluster::start(Settings { skew_millis: 5000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&first).unwrap();
    let seal = |cluster: &Cluster| people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let old_client = first.client(0).unwrap();
    let (mut decided, mut pending) = (seal(&first), seal(&first));
    assert_eq!(open(&old_client, &people, &mut decided).await.unwrap(), test_mail());

    // A lost server is replaced.
    first.kill(3).unwrap();
    let mut second = complete_next_epoch(&first, &["n1", "n2", "n3", "n5"], &["n4"]).await;
    let mut with_old_trust = seal(&first);
    // A client with the first epoch's trust file keeps working.
    assert_eq!(open(&old_client, &people, &mut with_old_trust).await.unwrap(), test_mail());
    assert_eq!(prove(&old_client, &people, &mut with_old_trust).await.unwrap().verdict, Verdict::Released);

    assert!(
        old_client.post(&people.sender, &with_old_trust).await.is_ok(),
        "a client with the old trust file gets a proof of posting"
    );

    // All shares are renewed. Each epoch's servers answer for the others' exchanges.
    let mut third = complete_next_epoch(&second, &["n1", "n2", "n3", "n5"], &[]).await;
    let new_client = third.client(3).unwrap();
    assert_eq!(open(&new_client, &people, &mut pending).await.unwrap(), test_mail());
    let mut last = seal(&first);
    assert_eq!(open(&old_client, &people, &mut last).await.unwrap(), test_mail());
    for sealed in [&mut decided, &mut pending, &mut with_old_trust, &mut last] {
        assert_eq!(prove(&old_client, &people, sealed).await.unwrap().verdict, Verdict::Released);
        assert_eq!(prove(&new_client, &people, sealed).await.unwrap().verdict, Verdict::Released);
    }
    assert_eq!(
        (third.trust.cluster(), third.trust.public_key()),
        (first.trust.cluster(), first.trust.public_key())
    );

    // The newest epoch needs no server of an earlier one, and tolerates the loss of one of its own.
    third.wait_healthy().await.unwrap();
    (0..3).for_each(|server| first.kill(server).unwrap());
    (0..4).for_each(|server| second.kill(server).unwrap());
    third.kill(0).unwrap();
    let mut after_loss = seal(&third);
    assert_eq!(open(&new_client, &people, &mut after_loss).await.unwrap(), test_mail());
    assert_eq!(prove(&new_client, &people, &mut after_loss).await.unwrap().verdict, Verdict::Released);
    for sealed in [&mut decided, &mut with_old_trust] {
        assert_eq!(prove(&new_client, &people, sealed).await.unwrap().verdict, Verdict::Released);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_requires_the_operators_approval() {
    let cluster = Cluster::create(Settings::default()).unwrap();
    let mut next = cluster.prepare_successor(&["n1", "n2", "n3", "n4"]).await.unwrap();
    let path = next.path().join("cluster.change");
    let approved = reconfiguration::read(&path).unwrap();
    let unapproved = ApprovedChange::new(approved.change().clone());
    std::fs::write(&path, fairpost_ops::reconfiguration::text(&unapproved)).unwrap();
    let refused = cluster.apply_change(&mut next).await.unwrap();
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.err.contains("has only 0 approvals, but 1"), "{refused:?}");
    // A server refuses to start with the unapproved change.
    std::fs::copy(&path, next.path().join("n1/cluster.change")).unwrap();
    next.launch(0).unwrap();
    assert!(!next.wait_for_exit(0).await.unwrap().success());
    assert!(next.log(0).contains("has only 0 approvals"), "{}", next.log(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn operators_refresh_shares_and_replace_a_dead_member() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let dir = cluster.path().display().to_string();
    let mut pending = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();

    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    assert_eq!(cluster.trust.view().epoch(), 1);
    let mut renewed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    for sealed in [&mut pending, &mut renewed] {
        assert_eq!(open(&client, &people, sealed).await.unwrap(), test_mail());
    }

    // A dead member is replaced by a server that was started without a change, and waits for one.
    cluster.kill(3).unwrap();
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    let applied = cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap();
    wait_for_epoch_start(&applied).await;
    let names: Vec<_> = cluster.trust.view().members().iter().map(|member| member.name.as_str()).collect();
    assert_eq!((cluster.trust.view().epoch(), names), (2, vec!["n1", "n2", "n3", "n5"]));
    let mut replaced = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut replaced).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut replaced).await.unwrap().epoch, 2);
    wait_for_no_alarms(&dir).await;

    // A restart finds the newest epoch.
    cluster.kill(0).unwrap();
    cluster.launch(0).unwrap();
    wait_for_no_alarms(&dir).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_cancelled_change_is_never_applied() {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (dir, file) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
    let change = file.display().to_string();
    approved_refresh(&cluster).await;
    let dry_run = ctl(["change", "apply", "--dry-run", "--dir", &dir, &change]).expect(0).await;
    assert!(
        dry_run.contains("the change can be applied")
            && dry_run.contains("regardless of how many are stored"),
        "{dry_run}"
    );
    ctl(["change", "cancel", "--dir", &dir, &change]).expect(0).await;
    assert!(
        ctl(["change", "apply", "--dry-run", "--dir", &dir, &change])
            .expect(75)
            .await
            .contains("was cancelled")
    );
    wait_for_blocked_change("cancelled", &dir, &change).await;

    // A second change is applied, once n1's owner has opened its encrypted key share.
    let (config, passphrase) =
        (cluster.nodes[0].config.display().to_string(), cluster.path().join("passphrase"));
    std::fs::write(&passphrase, "twelve words").unwrap();
    std::fs::set_permissions(&passphrase, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let passphrase = passphrase.display().to_string();
    ctl(["share", "close", "--keep-open", "--config", &config, "--passphrase-file", &passphrase])
        .expect(0)
        .await;
    approved_refresh(&cluster).await;
    assert!(
        ctl(["change", "apply", "--dry-run", "--dir", &dir, &change]).expect(75).await.contains("share open")
    );
    wait_for_blocked_change("n1: this server's previous key share is encrypted", &dir, &change).await;
    let open = ["share", "open", "--config", &config, "--timeout", "60", "--passphrase-file", &passphrase];
    ctl(open).expect(0).await;
    ctl(["change", "apply", "--dir", &dir, &change]).expect(0).await;
    // A quorum completes the change, and n1 is the slowest: it encrypts its share.
    let share = Path::new(&config).with_file_name("data/epochs/1/share.toml");
    let share = eventually("n1's new share", async || std::fs::read_to_string(&share).ok()).await.unwrap();
    assert!(share.contains("encrypted_share"), "the new key share is encrypted");
    wait_for_no_alarms(&dir).await;

    // The owner closes the shares of both epochs, and an operator opens the newest remotely.
    ctl(["share", "close", "--config", &config, "--timeout", "60"]).expect(0).await;
    ctl([
        "share",
        "open",
        "--dir",
        &dir,
        "--member",
        "n1",
        "--timeout",
        "60",
        "--passphrase-file",
        &passphrase,
    ])
    .expect(0)
    .await;
    // A closed share is erased too, after which it raises no alarm.
    cluster.wait_for_hand_over(&[]).await.unwrap();
    wait_for_no_alarms(&dir).await;
    cluster.wait_for_retirement(0).await.unwrap();
    ctl(open).expect(0).await;

    let late_cancellation = ctl(["change", "cancel", "--dir", &dir, &change]).expect(1).await;
    assert!(late_cancellation.contains("too late"), "{late_cancellation}");
}

/// Uses OpenSSL to create a CRL of the CA in `authority` that revokes this certificate.
fn revocation_list(authority: &Path, certificate: &Path) -> PathBuf {
    let openssl = |words: &[&str]| {
        let output =
            std::process::Command::new("openssl").current_dir(authority).args(words).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let file = certificate.display().to_string();
    let serial = openssl(&["x509", "-inform", "DER", "-in", &file, "-noout", "-serial"]);
    let serial = serial.trim().trim_start_matches("serial=");
    let index = format!("R\t360101000000Z\t260601000000Z,keyCompromise\t{serial}\tunknown\t/CN=x\n");
    std::fs::write(authority.join("index.txt"), index).unwrap();
    let settings = "[ca]\ndefault_ca = own\n[own]\ndatabase = index.txt\ndefault_md = default\n";
    std::fs::write(authority.join("ca.cnf"), settings).unwrap();
    let gencrl_args =
        ["-gencrl", "-crldays", "30", "-keyfile", "ca.key", "-cert", "ca.crt", "-out", "ca.crl"];
    openssl(&[&["ca", "-config", "ca.cnf"], &gencrl_args[..]].concat());
    authority.join("ca.crl")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs the openssl command"]
async fn a_revoked_certificate_opens_no_further_mail() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let (client, dir) = (cluster.client(0).unwrap(), cluster.path().display().to_string());
    let seal = || people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    let (mut opened_earlier, mut after_revocation, mut in_next_epoch) = (seal(), seal(), seal());
    assert_eq!(open(&client, &people, &mut opened_earlier).await.unwrap(), test_mail());

    let (certificate, approved) = (cluster.path().join("ben.crt"), cluster.path().join("ben.revocation"));
    std::fs::write(&certificate, &people.recipient.chain().unwrap().certificates()[0]).unwrap();
    let [certificate, file] = [&certificate, &approved].map(|path| path.display().to_string());
    let (ca, trust) = (format!("{dir}/ca"), format!("{dir}/cluster.trust"));
    let by_authority = ["ca", "revoke", "--ca", &ca, "--cluster", &trust, &certificate];
    std::fs::write(&approved, ctl(by_authority).output().await.unwrap().out).unwrap();
    ctl(["cert", "revoke", "--dir", &dir, &certificate, &file]).expect(0).await;

    let refused = open(&client, &people, &mut after_revocation).await.unwrap_err().to_string();
    assert!(refused.contains("certificate"), "{refused}");
    assert_eq!(
        open(&client, &people, &mut opened_earlier).await.unwrap(),
        test_mail(),
        "a recorded verdict is unaffected"
    );
    assert_eq!(prove(&client, &people, &mut opened_earlier).await.unwrap().verdict, Verdict::Released);

    // The CA's own CRL also suffices, and the operator only submits it.
    let sender = cluster.path().join("anna.crt");
    std::fs::write(&sender, &people.sender.chain().unwrap().certificates()[0]).unwrap();
    let crl = revocation_list(&cluster.path().join("ca"), &sender).display().to_string();
    ctl(["cert", "revoke", "--dir", &dir, &certificate, &crl]).expect(2).await;

    // The next epoch inherits the revocation.
    let first = format!("{dir}/first.trust");
    std::fs::copy(&trust, &first).unwrap();
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    let mut new = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    for sealed in [&mut in_next_epoch, &mut new] {
        assert!(open(&client, &people, sealed).await.is_err());
    }

    // The first trust file leads to the newest epoch.
    let revoked =
        ctl(["cert", "revoke", "--dir", &dir, "--cluster", &first, &sender.display().to_string(), &crl])
            .expect(0)
            .await;
    assert!(revoked.contains("is revoked in epoch 1"), "{revoked}");
    let has_both = async || {
        let listed = cluster.ctl("cert revocations -o json").await.ok()?.out;
        (serde_json::from_slice::<serde_json::Value>(&listed).ok()?["revocations"].as_array()?.len() == 2)
            .then_some(())
    };
    eventually("both revocations in the next epoch", has_both).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_change_ends_without_its_operator() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let approved = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &approved).await;

    // One server signs the end of its epoch, and crashes. Two others are down until that time has passed, and no
    // operator drives the change any further.
    cluster.kill(2).unwrap();
    cluster.kill(3).unwrap();
    let from =
        sign_epoch_end(&cluster, &approved, &shares, fairpost::now().plus(Span::from_seconds(9))).await;
    cluster.kill(0).unwrap();
    cluster.launch(0).unwrap();
    let is_past_start =
        async || cluster.status(0).await.ok().filter(|it| it.server_time_millis > from.millis());
    eventually("n1 to restart and pass the signed start time", is_past_start).await.unwrap();
    let status = ctl(["status", "--dir", &cluster.path().display().to_string()]).expect(3).await;
    assert!(status.contains("n1 has signed a reconfiguration that ends its epoch"), "{status}");
    assert_eq!(
        cluster.status_report().await.unwrap()["change"]["change"],
        approved.change().digest().to_string()
    );

    cluster.launch(2).unwrap();
    cluster.launch(3).unwrap();
    // The members may keep the start that has passed, or agree on a later one.
    cluster.wait_for_epoch(1).await.unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().epoch, 1);

    // An operator with the old trust file gets the newest.
    let file = cluster.path().join("cluster.trust").display().to_string();
    let fetched = ctl(["change", "fetch", "--cluster", &file]).expect(0).await;
    assert!(fetched.contains("to epoch 1, from epoch"), "{fetched}");
    wait_for_no_alarms(&cluster.path().display().to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_silent_newcomer_is_named_and_replaced() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (dir, file) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
    let change = file.display().to_string();
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    cluster.kill(4).unwrap();
    approved_change(&cluster, &["member", "replace", "n4", "--with", &card]).await;
    let report = ctl(["change", "show", "-o", "json", "--dir", &dir, &change]).expect(0).await;
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!((&report["members"][3]["name"], &report["leaves"][0]["name"]), (&"n5".into(), &"n4".into()));
    assert_eq!((&report["approvals"][0]["approved"], &report["approvals_needed"]), (&true.into(), &1.into()));
    wait_for_blocked_change("n5 is not participating", &dir, &change).await;
    ctl(["change", "cancel", "--dir", &dir, &change]).expect(0).await;

    let card = cluster.start_new_server("n6").await.unwrap().display().to_string();
    wait_for_epoch_start(&cluster.reconfigure(&["member", "replace", "n4", "--with", &card]).await.unwrap())
        .await;
    assert!(cluster.trust.view().member_by_name("n6").is_some());
    wait_for_no_alarms(&dir).await;
}

/// Runs a reconfiguration up to the point at which the new key shares exist.
fn reshare(cluster: &Cluster, change: &ApprovedChange) -> impl Future<Output = NewShares> + use<> {
    reshare_with_log(cluster, change, cluster.path().join("cluster.resharing"))
}

/// Like [`reshare`], but writes the resharing log to `log`.
fn reshare_with_log(
    cluster: &Cluster,
    change: &ApprovedChange,
    log: PathBuf,
) -> impl Future<Output = NewShares> + use<> {
    let key = cluster.path().join("operator/operator.key");
    let (key, operator) = (operator::read_key(&key).unwrap(), OperatorCredentials::open(&key).unwrap());
    let (trust, change) = (cluster.trust.clone(), change.clone());
    Box::pin(async move {
        let timeout = Duration::from_secs(150);
        let plan = ApplyOptions {
            trust: &trust,
            change: &change,
            transcript_path: &log,
            timeout,
            force: false,
            ignores_old_servers: false,
        };
        Box::pin(reconfiguration::make_shares(&plan, &operator, &key, |_| ())).await.unwrap()
    })
}

fn end_request(
    cluster: &Cluster,
    change: &ApprovedChange,
    shares: &NewShares,
    from: Timestamp,
) -> EndEpochRequest {
    let key = operator::read_key(&cluster.path().join("operator/operator.key")).unwrap();
    reconfiguration::end_request((&cluster.trust, change), shares, (0, Digest::of(b"")), from, &key).unwrap()
}

/// Makes the first server sign that its epoch ends at `from`. No operator drives the reconfiguration any further.
/// Returns the start that the server has signed, which is later than `from` if the request was slow.
async fn sign_epoch_end(
    cluster: &Cluster,
    change: &ApprovedChange,
    shares: &NewShares,
    from: Timestamp,
) -> Timestamp {
    let request = end_request(cluster, change, shares, from);
    let signed = EpochsClient::new(cluster.operator_channel(0).unwrap()).end_epoch(request).await.unwrap();
    Timestamp::from_millis(signed.into_inner().asked.unwrap().from_millis).unwrap()
}

/// Applies a change that cannot complete, until the command reports `reason`. On a slow machine it may report another
/// reason first.
async fn wait_for_blocked_change(reason: &str, dir: &str, change: &str) {
    let reports_reason = async || {
        let output = ctl(["change", "apply", "--dir", dir, "--timeout", "3", change]).expect(75).await;
        println!("{output}");
        output.contains(reason).then_some(())
    };
    eventually(&format!("`change apply` to report {reason:?}"), reports_reason).await.unwrap();
}

/// Proposes a refresh of all key shares, and approves it as the operator.
async fn approved_refresh(cluster: &Cluster) -> ApprovedChange {
    approved_change(cluster, &["key", "refresh"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_change_survives_kills_at_any_step() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let (dir, file) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
    let change = file.display().to_string();
    approved_refresh(&cluster).await;
    // The servers are killed in turn, at ever later steps. The operator repeats `change apply` until it completes.
    let apply = ["change", "apply", "--dir", &dir, "--timeout", "30", &change].map(str::to_owned);
    let applying = tokio::spawn(async move {
        loop {
            let applied = ctl(&apply).output().await.unwrap();
            if applied.code != Some(75) {
                return applied;
            }
        }
    });
    for kill in 0..8 {
        tokio::time::sleep(Duration::from_millis(150 * (kill + 1))).await;
        let server = kill as usize % 4;
        cluster.kill(server).unwrap();
        cluster.launch(server).unwrap();
    }
    let applied = applying.await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");
    wait_for_epoch_start(&applied).await;
    wait_for_no_alarms(&dir).await;
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().epoch, 1);
}
