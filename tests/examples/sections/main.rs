//! Measures one section of `docs/reference/performance.md` for `tools/bench`, and prints it:
//! `sections background|maintenance EXCHANGES` or `sections changes|history SMALL LARGE`.

mod background;
mod changes;
mod history;
mod maintenance;

use anyhow::{Context as _, bail, ensure};
use fairpost_tests::{Cluster, FillOptions, Settings, fill, fill_with_tokens};

/// How often each thing is measured.
const TURNS: usize = 3;
/// So many exchanges are in an entry of a filled cluster, and so many people send and receive them.
const BLOCK: usize = 64;
const PEOPLE: usize = 1000;
/// The foreground load.
const CLIENTS: usize = 64;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_default();
    let sizes = arguments.map(|number| number.parse()).collect::<Result<Vec<usize>, _>>()?;
    let section = match (name.as_str(), sizes.as_slice()) {
        ("background", &[exchanges]) => Box::pin(background::section(exchanges)).await?,
        ("changes", &[small, large]) => Box::pin(changes::section(small, large)).await?,
        ("maintenance", &[exchanges]) => Box::pin(maintenance::section(exchanges)).await?,
        ("history", &[small, large]) => Box::pin(history::section(small, large)).await?,
        _ => {
            bail!("usage: sections background|maintenance EXCHANGES, or sections changes|history SMALL LARGE")
        }
    };
    print!("{section}");
    Ok(())
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The middle value; 0 if there is none.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// A cluster with so many exchanges that has not run yet.
async fn filled(settings: Settings, exchanges: usize, has_tokens: bool) -> anyhow::Result<Cluster> {
    let cluster = Cluster::make(settings)?;
    let filling = FillOptions { exchanges, block: BLOCK, people: PEOPLE, threads: cores() };
    if has_tokens {
        fill_with_tokens(&cluster.path(), filling).await?
    } else {
        fill(&cluster.path(), filling).await?
    };
    Ok(cluster)
}

async fn launch(cluster: &mut Cluster) -> anyhow::Result<()> {
    (0..cluster.nodes.len()).try_for_each(|member| cluster.launch(member))?;
    for member in 0..cluster.nodes.len() {
        cluster.ready(member).await?;
    }
    Ok(())
}

/// Verdicts a second under the foreground load.
async fn foreground_rate(cluster: &Cluster, seconds: u64) -> anyhow::Result<f64> {
    let words = format!("bench --clients {CLIENTS} --seconds {seconds} --no-proof -o json");
    let ended = cluster.ctl(&words).await?;
    ensure!(ended.code == Some(0), "{ended:?}");
    let report: serde_json::Value = serde_json::from_slice(&ended.out)?;
    report.get("exchanges_per_second").and_then(serde_json::Value::as_f64).context("no rate")
}
