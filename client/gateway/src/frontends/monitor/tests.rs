use std::collections::BTreeSet;
use std::path::Path;

use super::*;
use crate::common::metrics::*;
use crate::model::TaskKind;
use crate::testing::Provider;

/// Records each metric once, so that the recorder lists it.
fn count_everything() {
    let duration = Duration::from_millis(3);
    submission_answered(250);
    TaskKind::ALL.iter().for_each(|kind| task_done(kind.label(), duration, true));
    cluster_answered(duration);
    RecipientPageEvent::ALL.into_iter().for_each(picked_up);
    set_service_up("relay".to_owned(), true);
    record_retention("keep_days", false, None);
    code_sent();
    code_wrong();
    webhook_called(true);
    relayed(duration, false);
}

#[tokio::test]
async fn the_manual_lists_what_is_counted() {
    let recorder = recorder().unwrap();
    count_everything();
    let provider = Provider::new();
    let seal = crate::testing::write_seal(provider.folder.path(), "http://127.0.0.1:1");
    let gateway = provider.gateway_with(&seal).await;
    update_alert_gauges(&gateway).await.unwrap();
    count_open(gateway.store.database()).await.unwrap();
    gauge!("fairpost_gateway_healthy").set(1);
    gauge!("fairpost_gateway_customers_digest").set(1);
    Box::pin(crate::delivery::health::probe(&gateway, false)).await;

    let served = recorder.render();
    let kinds = served.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let served: BTreeSet<&str> = kinds.map(|(name, _)| name).collect();
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/metrics.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    let rows = manual.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let listed: BTreeSet<&str> = rows.filter(|name| name.starts_with("fairpost_gateway_")).collect();
    assert_eq!(served, listed);
}

#[test]
fn a_larger_archive_is_counted_more_rarely() {
    let seconds = [100, 30_000, 300_000, 1 << 40]
        .map(|rows| pause_after_count(PAUSE_PER_ARCHIVED_ROW, rows, Duration::ZERO).as_secs());
    assert_eq!(seconds, [5, 300, 3000, 86_400]);
}
