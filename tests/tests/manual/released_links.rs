//! Tests that the pages and headings still exist to which the alerts, systemd units and programs of releases 8b220a6
//! and 2a01ecd link.

use crate::page::anchor;
use crate::pages::{manual, read};

/// Anchors in `docs/incidents.md`. The changelog maps each `docs/runbooks/ALERT.md` of 8b220a6 to one of these.
const ANCHORS: &str = "\
    a-compromised-server a-dead-server a-full-disk a-lost-share a-wrong-clock another-view \
    ended-certificates fairpostbadshares fairpostcertificateexpiry fairpostclockskew fairpostdiskfilling \
    fairpostdiskfull fairpostdiskfullsoon fairpostepochhalfended fairpostepochnotretired \
    fairpostequivocation fairpostexchangesstuck fairpostforks fairpostgatewayauthorityexpiry \
    fairpostgatewayclusterslow fairpostgatewaycodeswrong fairpostgatewaydeferred fairpostgatewaydown \
    fairpostgatewaymissing fairpostgatewaytasksfail fairpostgatewaytasksoverdue fairpostgatewayunhealthy \
    fairpostleaderchanges fairpostmemberblamed fairpostmemberdown fairpostnewera fairpostnextserverfails \
    fairpostnoleader fairpostnotready fairpostproofsmissing fairpostquorummarginzero fairpostrejectedspike \
    fairpostrestarts fairpostshareclosed fairpostsharenoterased fairpostshareusedup fairpostslowfsync \
    fairpostslowrelease fairpostsnapshotfork \
";
const PAGES: &str =
    "cluster gateway guide incidents json metrics operating performance protocol reference threat-model";

#[test]
fn released_anchors_lead_to_runbooks() {
    let index = read("docs/incidents.md");
    for wanted in ANCHORS.split_whitespace() {
        // Alerts that share a runbook have consecutive headings.
        let mut lines = index.lines().skip_while(|line| !line.starts_with("### ") || anchor(line) != wanted);
        let text =
            lines.find(|line| !line.is_empty() && !line.starts_with("### ") && *line != "**Critical.**");
        let text = text.unwrap_or_else(|| panic!("docs/incidents.md has no entry for #{wanted}"));
        assert!(text.contains("](runbooks-"), "#{wanted} links to no runbook");
    }
}

#[test]
fn released_page_names_still_exist() {
    let pages = manual();
    for page in PAGES.split_whitespace() {
        assert!(pages.contains(&format!("docs/{page}.md")), "docs/{page}.md is missing");
    }
}
