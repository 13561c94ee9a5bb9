//! Tests that the status page tracks a cluster through healthy and degraded states.

use std::fs;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_api::v1::{NodeStatus, ShareState};
use fairpost_fixtures::files::copy;
use fairpost_node::config::Config;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::browser::{Browser, Scripts};
use fairpost_tests::{Cluster, Parties, Settings, eventually, open, test_mail};

use super::double::Double;
use super::http::{address, get};
use super::looks;
use super::stages::assert_endpoints_respond;

const TEST_TIMEOUT: Duration = Duration::from_secs(900);

async fn open_mails(cluster: &Cluster, parties: &Parties, count: usize) {
    let client = Client::new(cluster.trust.clone(), Options::default()).unwrap();
    for _ in 0..count {
        let mut sealed = parties.seal(cluster, Protocol::Cmp1, Span::from_seconds(3600)).unwrap();
        assert_eq!(open(&client, parties, &mut sealed).await.unwrap(), test_mail());
    }
}

/// Returns the text in a column of a member's row.
async fn cell(browser: &Browser, name: &str, column: &str) -> String {
    let script = format!(
        "return [...document.querySelectorAll('tbody tr')].find(row => row.querySelector('th b')?.textContent === '{name}')
           .querySelector('[data-name={column}]').innerText"
    );
    browser.run_script(&script).await.as_str().unwrap().trim().to_owned()
}

async fn wait_for_state(browser: &Browser, name: &str, expected: &str) {
    wait_for_cell(browser, name, "State", expected).await;
}

/// Waits until the first line in a column of a member's row is `expected`.
async fn wait_for_cell(browser: &Browser, name: &str, column: &str, expected: &str) {
    let probe = async || {
        let found = cell(browser, name, column).await;
        (found.lines().next() == Some(expected)).then_some(())
    };
    if let Err(error) = eventually("the expected text in a member's row", probe).await {
        panic!("{error:#}: {column}: expected {expected:?}, found {:?}", cell(browser, name, column).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_tracks_healthy_and_degraded_states() {
    tokio::time::timeout(TEST_TIMEOUT, walk_through_states())
        .await
        .expect("the page shows all states within the test's timeout");
}

async fn walk_through_states() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    open_mails(&cluster, &parties, 3).await;
    let listener = address(&cluster, 0);
    let home = format!("http://{listener}/");

    // All members are healthy.
    let status = assert_endpoints_respond(listener, true, "[+] leader: ok\n").await;
    assert_eq!((&status["stage"], &status["node"]["share"]), (&"running".into(), &"working".into()));
    assert!(
        status["node"]["lag"].is_null() && status["node"]["certificate_not_after"].is_string(),
        "{status}"
    );
    assert_eq!(status["cluster"], cluster.trust.cluster().to_string());
    let browser = Browser::start(Scripts::On).await;
    browser.navigate(&home).await;
    browser
        .wait_for_text(&["test", "Fine", "Every member is ready", "4 of 4 can sign", "1 more may fail"])
        .await;
    let has_no_alarms = async || (!browser.text().await.contains("Alarms")).then_some(());
    eventually("a page without alarms", has_no_alarms).await.unwrap();
    for name in ["n1", "n2", "n3", "n4"] {
        wait_for_state(&browser, name, "ready").await;
    }
    browser.wait_for_text(&["released\t3"]).await;
    looks::assert_layout_and_contrast(&browser, "fine").await;
    looks::assert_accessible(&browser).await;
    looks::assert_defects_are_detected(&browser).await;
    assert_self_contained(&browser, &home).await;
    assert_refreshes_in_place(&browser).await;
    assert_works_without_scripts(&home).await;

    // n3 hangs and lags behind the others, and then catches up.
    cluster.signal(2, "STOP").unwrap();
    open_mails(&cluster, &parties, 3).await;
    browser.wait_for_text(&["Degraded", "n3 does not answer: no answer within 1s", "released\t6"]).await;
    wait_for_state(&browser, "n3", "no answer").await;
    looks::assert_layout_and_contrast(&browser, "silent").await;
    cluster.signal(2, "CONT").unwrap();
    browser.wait_for_text(&["Fine"]).await;
    wait_for_cell(&browser, "n3", "Lag", "0").await;

    // n4 is down.
    cluster.stop(3).await.unwrap();
    browser
        .wait_for_text(&[
            "Degraded",
            "one alarm needs attention",
            "n4 does not answer",
            "3 of 4 can sign",
            "no more may fail",
        ])
        .await;
    wait_for_state(&browser, "n4", "no answer").await;
    looks::assert_layout_and_contrast(&browser, "down").await;

    // n4 restarts without its witness database, so its key share is closed.
    let data = Config::load(&cluster.nodes[3].config).unwrap().data;
    fs::rename(data.join("witness"), data.with_file_name("witness")).unwrap();
    cluster.launch(3).unwrap();
    browser
        .wait_for_text(&[
            "Degraded",
            "n4: its key share is unavailable, so it does not sign",
            "3 of 4 can sign",
        ])
        .await;
    wait_for_state(&browser, "n4", "closed").await;
    looks::assert_layout_and_contrast(&browser, "closed").await;
    let status = assert_endpoints_respond(address(&cluster, 3), false, "[-] share: ").await;
    assert_eq!(
        (&status["stage"], &status["node"]["share"]),
        (&"running".into(), &"closed".into()),
        "{status}"
    );

    // A Byzantine member replaces n4: it lags, and its status contains markup.
    cluster.stop(3).await.unwrap();
    let double = Double::start(&cluster, 3, hostile_status(&cluster).await).await;
    browser.wait_for_text(&["expires in 2 days", "n4 is not ready: <img"]).await;
    wait_for_state(&browser, "n4", "not ready").await;
    assert!(
        cell(&browser, "n4", "Lag").await.parse::<u64>().unwrap() > 5,
        "n4 lags, since it has applied nothing"
    );
    assert_eq!(cell(&browser, "n4", "Version").await, "<b>9.9</b>");
    assert!(cell(&browser, "n4", "State").await.len() < 200, "n4's long reason is truncated");
    let dom_state = browser
        .run_script("return [document.images.length, document.scripts.length, document.title, window.hacked]")
        .await;
    assert_eq!(
        (&dom_state[0], &dom_state[1], &dom_state[3]),
        (&0.into(), &1.into(), &serde_json::Value::Null),
        "{dom_state}"
    );
    looks::assert_layout_and_contrast(&browser, "lagging").await;

    // n3 hangs too, so there is no quorum.
    cluster.signal(2, "STOP").unwrap();
    browser
        .wait_for_text(&["No quorum", "but 3 are required", "n3 does not answer: no answer within 1s"])
        .await;
    // The timeout for a silent member is tested independently of real time, in
    // node/src/telemetry/member_status_polling.rs.
    let page = get(listener, "/").await;
    assert!(page.status == 200 && page.body.len() < 50_000, "{} bytes", page.body.len());
    looks::assert_layout_and_contrast(&browser, "no-quorum").await;
    cluster.signal(2, "CONT").unwrap();
    wait_for_state(&browser, "n3", "ready").await;
    drop(double);

    // The page's own node is killed. The page remains, and says that it is stale.
    assert_eq!(browser.take_console_messages().await, Vec::<String>::new());
    cluster.kill(0).unwrap();
    browser.wait_for_text(&["This server does not answer. This page shows its last known state."]).await;
    let title = browser.run_script("return document.title").await;
    assert!(title.as_str().unwrap().starts_with("No answer · "), "{title}");
    browser.save_screenshot("stale").await;
}

/// Returns the status of a node that is far behind, with markup in all its texts.
async fn hostile_status(cluster: &Cluster) -> NodeStatus {
    let honest = cluster.status(0).await.unwrap();
    let markup = "<img src=x onerror='window.hacked=1'><script>window.hacked=1</script>";
    NodeStatus {
        name: markup.into(),
        version: "<b>9.9</b>".into(),
        role: "<b>king</b>".into(),
        leader: markup.into(),
        not_ready_because: format!("{markup}{}", "x".repeat(20_000)),
        blamed: vec![markup.into()],
        applied_index: 0,
        ready: false,
        share: ShareState::Working.into(),
        certificate_not_after_millis: Some(fairpost::now().millis() + 2 * 86_400_000 + 3_600_000),
        evidence_log_size: 0,
        ..honest
    }
}

/// Asserts that the page is small, and loads nothing from other origins.
async fn assert_self_contained(browser: &Browser, home: &str) {
    let loaded = browser
        .run_script("return performance.getEntries().filter(entry => entry.name.includes(':')).map(entry => [entry.name, entry.transferSize])")
        .await;
    for entry in loaded.as_array().unwrap() {
        assert!(entry[0].as_str().unwrap().starts_with(home), "{loaded}");
        assert!(entry[1].as_u64().unwrap() < 50_000, "{loaded}");
    }
    assert!(!loaded.as_array().unwrap().is_empty());
    assert_eq!(browser.take_console_messages().await, Vec::<String>::new());
}

/// Asserts that the page refreshes without a reload, and keeps the scroll position, focus and selection.
async fn assert_refreshes_in_place(browser: &Browser) {
    browser.set_screen(360, 780, "light").await;
    browser
        .run_script(
            "window.mark = 'here'; document.querySelector('footer a').focus(); scrollTo(0, 300);
             const range = document.createRange(); range.selectNodeContents(document.querySelector('h1'));
             getSelection().removeAllRanges(); getSelection().addRange(range);",
        )
        .await;
    let state = "return [document.getElementById('made').dateTime, window.mark, scrollY, document.activeElement.textContent,
                 String(getSelection())]";
    let before = browser.run_script(state).await;
    let refreshed_state = async || {
        let after = browser.run_script(state).await;
        (after[0] != before[0]).then_some(after)
    };
    let after = eventually("the page's next refresh", refreshed_state).await.unwrap();
    assert_eq!((&after[1], &after[2], &after[3]), (&"here".into(), &300.into(), &"JSON".into()), "{after}");
    assert_eq!((&after[4], &before[4]), (&"test".into(), &"test".into()));
    browser.set_screen(1280, 900, "light").await;
}

/// Asserts that the page has the same content without scripts, and reloads itself.
async fn assert_works_without_scripts(home: &str) {
    let browser = Browser::start(Scripts::Off).await;
    browser.navigate(home).await;
    browser.save_screenshot("without-scripts").await;
    let generated_at =
        |html: &str| html.split_once("id=\"made\" datetime=\"").map(|(_, rest)| rest[..24].to_owned());
    let first_html = eventually("the page's HTML", async || browser.html().await).await.unwrap();
    for text in ["Every member is ready", "4 of 4 can sign", "1 more may fail", "http-equiv=\"refresh\""] {
        assert!(first_html.contains(text), "{text:?} is not in {first_html}");
    }
    let has_reloaded =
        async || (generated_at(&browser.html().await?)? != generated_at(&first_html)?).then_some(());
    eventually("the page's reload", has_reloaded).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_rolled_back_is_shown_as_closed_and_serves_its_page() {
    tokio::time::timeout(TEST_TIMEOUT, roll_back_a_node())
        .await
        .expect("the page shows the rollback within the test's timeout");
}

async fn roll_back_a_node() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    open_mails(&cluster, &parties, 1).await;
    cluster.stop(3).await.unwrap();
    let data = Config::load(&cluster.nodes[3].config).unwrap().data;
    copy(&data, &data.with_file_name("old"));
    cluster.launch(3).unwrap();
    cluster.wait_ready(3).await.unwrap();
    open_mails(&cluster, &parties, 2).await;
    let has_voted = async || {
        let (node, other) = (cluster.status(3).await.ok()?, cluster.status(0).await.ok()?);
        (node.voted_sequence == other.sequence).then_some(())
    };
    eventually("n4's vote for the last entry", has_voted).await.unwrap();
    cluster.stop(3).await.unwrap();
    fs::rename(&data, data.with_file_name("new")).unwrap();
    fs::rename(data.with_file_name("old"), &data).unwrap();
    cluster.launch(3).unwrap();

    let browser = Browser::start(Scripts::On).await;
    browser.navigate(&format!("http://{}/", address(&cluster, 0))).await;
    browser
        .wait_for_text(&["Degraded", "n4: its key share is unavailable, so it does not sign", "rolled back"])
        .await;
    wait_for_state(&browser, "n4", "closed").await;
    looks::assert_layout_and_contrast(&browser, "fenced").await;
    assert_eq!(browser.take_console_messages().await, Vec::<String>::new());
    // n4's own page reports the same.
    let n4_address = address(&cluster, 3);
    browser.navigate(&format!("http://{n4_address}/")).await;
    browser.wait_for_text(&["as n4 sees it", "Degraded", "n4 is not ready", "rolled back"]).await;
    browser.save_screenshot("fenced-itself").await;
    let status = assert_endpoints_respond(n4_address, false, "[-] share: ").await;
    assert!(status["node"]["not_ready_because"].as_str().unwrap().contains("rolled back"), "{status}");
    assert!(get(n4_address, "/metrics").await.body.lines().any(|line| line == "fairpost_share_usable 0"));
}
