//! Tests that the pages and headings still exist to which the releases up to 6b4504e0 link in their alerts, dashboards,
//! systemd units and messages, and so do the files that their manuals' commands name.

use crate::page::anchor;
use crate::pages::{packaged_manual, read};

/// Anchors in `docs/incidents.md`.
const ANCHORS: &str = "\
    a-compromised-server a-dead-server a-full-disk a-lost-share a-stalled-change a-wrong-clock another-view \
    ended-certificates fairpostbackupoverdue fairpostbadshares fairpostcertificateexpiry fairpostclockskew \
    fairpostdamagefound fairpostdatadamaged fairpostdiskfilling fairpostdiskfull fairpostdiskfullsoon \
    fairpostepochhalfended fairpostepochnotretired fairpostepochproblem fairpostequivocation \
    fairpostexchangesstuck fairpostforks fairpostgatewayauthorityexpiry fairpostgatewaycleanupfails \
    fairpostgatewayclockskew fairpostgatewayclusterslow fairpostgatewaycodeswrong fairpostgatewayconfiginvalid \
    fairpostgatewaycustomercafails fairpostgatewaycustomersdiffer fairpostgatewaydeferred fairpostgatewaydown \
    fairpostgatewayfactorservicefails fairpostgatewaymailspaced fairpostgatewaymailsundecidable \
    fairpostgatewaymissing fairpostgatewayrelayrefuses fairpostgatewayreloadfailed \
    fairpostgatewayretentionlowered fairpostgatewayretentionunknown fairpostgatewaysealexpiry \
    fairpostgatewaysealfails fairpostgatewayservererrors fairpostgatewayservicedown fairpostgatewaytasksfail \
    fairpostgatewaytasksoverdue fairpostgatewaytasksstuck fairpostgatewayunhealthy fairposthistoryatrisk \
    fairpostleaderchanges fairpostlinkdown fairpostmemberblamed fairpostmemberdown fairpostnewera \
    fairpostnextserverfails fairpostnoleader fairpostnotready fairpostnotvoting fairpostoldserversrunning \
    fairpostoverloaded fairpostproofslost fairpostproofsmissing fairpostquorummarginzero fairpostrejectedspike \
    fairpostrestarts fairpostscruboverdue fairpostsharebackupstale fairpostshareclosed fairpostsharenoterased \
    fairpostshareusedup fairpostslowfsync fairpostslowrelease fairpostsnapshotfork lost-history \
    fairpostbackuprepaired fairpostgatewayscannerfails \
";
const PAGES: &str = "gateway gateway-configuration metrics operating operators/day-2 runbooks";
/// Release 8b220a6 had a page for each of these.
const ALERTS: &str = "\
    BadShares CertificateExpiry ClockSkew DiskFilling Equivocation ExchangesStuck Forks LeaderChanges \
    MemberBlamed MemberDown NoLeader NotReady QuorumMarginZero RejectedSpike Restarts ShareClosed \
    ShareUsedUp SlowFsync SlowRelease SnapshotFork \
";

#[test]
#[ignore = "system, ci"]
fn released_anchors_lead_to_runbooks() {
    let index = read("docs/incidents.md");
    for wanted in ANCHORS.split_whitespace() {
        // Alerts that share a runbook have consecutive headings.
        let mut lines = index.lines().skip_while(|line| !line.starts_with("### ") || anchor(line) != wanted);
        let text =
            lines.find(|line| !line.is_empty() && !line.starts_with("### ") && *line != "**Critical.**");
        let text = text.unwrap_or_else(|| panic!("docs/incidents.md has no entry for #{wanted}"));
        let has_procedure = ["/runbooks", "/backup.md#"].iter().any(|page| text.contains(page));
        assert!(has_procedure, "#{wanted} links to no runbook");
    }
}

#[test]
#[ignore = "system, ci"]
fn released_page_names_still_resolve() {
    let directory = packaged_manual();
    let alerts = ALERTS.split_whitespace().map(|alert| format!("runbooks/Fairpost{alert}"));
    for page in PAGES.split_whitespace().map(str::to_owned).chain(alerts) {
        let text = std::fs::read_to_string(directory.path().join(format!("{page}.md")));
        assert!(text.is_ok_and(|text| text.starts_with("Moved to [")), "{page}");
    }
}

#[test]
#[ignore = "system, ci"]
fn released_messages_find_their_sections_in_the_guide() {
    for (page, wanted) in [
        ("operating/backup", "back-up-the-key-shares"),
        ("operating/backup", "records-are-missing"),
        ("operating/backup", "subdirectories"),
        ("operating/backup", "the-job-fails"),
        ("operating/reconfiguration", "replace-a-node"),
        ("gateway/setup", "your-own-filters"),
    ] {
        let text = read(&format!("docs/{page}.md"));
        assert!(text.lines().any(|line| line.starts_with('#') && anchor(line) == wanted), "{page}#{wanted}");
    }
}

#[test]
#[ignore = "system, ci"]
fn released_commands_find_their_files() {
    assert_eq!(read("tools/bench"), read("tests/bench/run"));
    assert_eq!(read("tools/image"), read("ops/packaging/image"));
    assert_eq!(read("ops/debian/default"), read("ops/packaging/debian/default"));
}
