//! Runs the disaster recovery as the manual prints it, on a cluster that has been reconfigured.

use crate::host;
use crate::page::Step;
use crate::pages::steps;

pub(crate) const PAGE: &str = "docs/recovery.md";

#[tokio::test]
async fn the_recovery_leaves_no_old_share() {
    let (page, mut all): (Vec<_>, Vec<_>) = steps(&[PAGE]).into_iter().partition(|(name, _)| name == PAGE);
    let hidden = |function: &str| {
        let commands = format!("{}\nset -x\n{function}", include_str!("recovery.sh"));
        ("recovery.sh".to_owned(), Step { line: 0, commands, code: 0, prints: None })
    };
    all.push(hidden("before"));
    all.extend(page);
    all.push(hidden("after"));
    if let Err(problem) = host::run(&all).await {
        panic!("{problem}");
    }
}
