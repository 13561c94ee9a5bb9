//! Checks of the machine that a server runs on.

use std::fs::File;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use fairpost_node::config::Config;
use fairpost_node::host::resource_usage::{self, FreeSpaceLevel, ROOMY};
use tokio::net::{TcpListener, TcpStream};

use super::{Finding, Severity};

/// A synced write should not take longer, at the median.
const SLOW: Duration = Duration::from_millis(20);
/// Nor nearly as long as followers wait for a sign of life.
const FAR_TOO_SLOW: Duration = Duration::from_millis(200);
/// How often a write is timed.
const WRITES: usize = 15;
/// Files that RocksDB, the log and the rest keep open.
const FILES: u64 = 2560;
/// Connections that wait to be taken by a node.
const BACKLOG: u64 = 1024;
/// Signs that a time service runs and has set the clock.
const TIME: [&str; 5] = [
    "/run/systemd/timesync/synchronized",
    "/run/chrony/chronyd.pid",
    "/run/ntpd.pid",
    "/run/openntpd.pid",
    "/run/ntpsec/ntpd.pid",
];

/// Checks the machine that this node runs on.
pub(super) async fn look(config: &Config, advertised: Option<String>, patience: Duration) -> Vec<Finding> {
    let name = config.name.as_str();
    let mut checks = vec![room(config), speed(config)];
    checks.push(files(name, config.limits.connections as u64));
    checks.push(backlog(name));
    let served = port("port", name, config.listen, patience).await;
    let advertised = advertised.filter(|_| served.level == Severity::Ok);
    checks.push(served);
    if let Some(advertised) = advertised {
        checks.push(own_address(name, config.listen, &advertised, patience).await);
    }
    if let Some(address) = config.metrics_listen {
        checks.push(port("metrics port", name, address, patience).await);
    }
    checks
}

/// The nearest existing directory at or above `path`.
fn there(path: &Path) -> &Path {
    path.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("/"))
}

fn room(config: &Config) -> Finding {
    let (what, name) = ("disk", config.name.as_str());
    let Some((free, all)) = resource_usage::disk(there(&config.data)) else {
        return Finding::new(
            Severity::Note,
            what,
            name,
            "can't determine the free disk space",
            "check it with df",
        );
    };
    let percent = free.saturating_mul(100).checked_div(all).unwrap_or(0);
    let found = format!("{} MiB of {} MiB are free ({percent} %)", free >> 20, all >> 20);
    rated(name, free, percent, found)
}

/// Rates the amount of free disk space.
fn rated(name: &str, free: u64, percent: u64, found: String) -> Finding {
    let what = "disk";
    let advice = "free up space or enlarge the disk: a server whose disk is full rejects new exchanges, though it still serves \
         proofs";
    match FreeSpaceLevel::of(free, percent) {
        // It is far from full.
        FreeSpaceLevel::Little | FreeSpaceLevel::Gone if percent >= ROOMY => {
            let advice =
                "the disk is too small: a server needs at least 1 GiB for its log and state database";
            Finding::new(Severity::Warning, what, name, found, advice)
        }
        FreeSpaceLevel::Enough => Finding::ok(what, name, found),
        FreeSpaceLevel::Tight => {
            let advice = "keep a third of the disk free: installing a snapshot needs space for a second copy of the \
                state database";
            Finding::new(Severity::Note, what, name, found, advice)
        }
        FreeSpaceLevel::Little => Finding::new(Severity::Warning, what, name, found, advice),
        FreeSpaceLevel::Gone => Finding::new(Severity::Failure, what, name, found, advice),
    }
}

fn speed(config: &Config) -> Finding {
    let (what, name) = ("synced writes", config.name.as_str());
    let folder = there(&config.data);
    match time_writes(folder) {
        Err(error) => Finding::new(
            Severity::Failure,
            what,
            name,
            format!("{} is not writable: {error}", folder.display()),
            "the server's user needs write access; check whether the disk is read-only or full",
        ),
        Ok(median) => {
            let found = format!("median {:.1} ms", median.as_secs_f64() * 1e3);
            let advice = "deciding a mail's outcome takes three fsyncs: put the server's data on a dedicated SSD \
                with power-loss protection";
            match median {
                slow if slow > FAR_TOO_SLOW => Finding::new(Severity::Failure, what, name, found, advice),
                slow if slow > SLOW => Finding::new(Severity::Warning, what, name, found, advice),
                _ => Finding::ok(what, name, found),
            }
        }
    }
}

/// The median of some synced writes to a file without a name.
fn time_writes(folder: &Path) -> io::Result<Duration> {
    let path = folder.join(format!(".doctor-{}", std::process::id()));
    let mut file = File::options().write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    let mut took = Vec::with_capacity(WRITES);
    for _ in 0..WRITES {
        let started = Instant::now();
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()?;
        took.push(started.elapsed());
    }
    took.sort_unstable();
    Ok(took.get(WRITES / 2).copied().unwrap_or_default())
}

fn files(name: &str, connections: u64) -> Finding {
    let what = "open files";
    let needed = connections.saturating_add(FILES);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let Some(limit) = open_files(&limits) else {
        return Finding::new(
            Severity::Note,
            what,
            name,
            "can't determine the limit on open files",
            "see `ulimit -n`",
        );
    };
    let found = format!(
        "the limit on open files is {limit}, but a server with all connections in use needs up to {needed}"
    );
    if limit < needed {
        // The node may run with another limit than this command.
        let advice =
            "raise `ulimit -n` before starting a server from this shell; the systemd unit sets LimitNOFILE";
        return Finding::new(Severity::Note, what, name, found, advice);
    }
    Finding::ok(what, name, found)
}

/// Parses the soft limit on open files from the contents of `/proc/self/limits`.
pub(super) fn open_files(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    match line.split_whitespace().next()? {
        "unlimited" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

fn backlog(name: &str) -> Finding {
    let what = "backlog";
    let read = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
    match read.ok().and_then(|text| text.trim().parse::<u64>().ok()) {
        Some(found) if found < BACKLOG => Finding::new(
            Severity::Note,
            what,
            name,
            format!("the kernel limits the listen backlog to {found} connections"),
            format!("set sysctl net.core.somaxconn={BACKLOG} to absorb bursts of connections"),
        ),
        Some(found) => {
            Finding::ok(what, name, format!("the kernel limits the listen backlog to {found} connections"))
        }
        None => Finding::new(
            Severity::Note,
            what,
            name,
            "the value can't be determined on this system",
            "nothing",
        ),
    }
}

/// Whether somebody serves at this address, or could.
async fn port(what: &'static str, name: &str, address: SocketAddr, patience: Duration) -> Finding {
    let mut bound = TcpListener::bind(address).await;
    let has_failed = bound.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::AddrInUse);
    if has_failed && address.ip() == Ipv6Addr::UNSPECIFIED {
        // As the server does on a machine without IPv6.
        bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await;
    }
    let bound = match bound {
        Ok(_free) => {
            let advice = format!(
                "start the server, unless a finding above says not to: `fairpostd run`, or `systemctl start \
                 fairpostd@{name}`"
            );
            return Finding::new(
                Severity::Note,
                what,
                name,
                format!("nothing is listening on {address}"),
                advice,
            );
        }
        Err(error) => error,
    };
    if bound.kind() != io::ErrorKind::AddrInUse {
        let found = format!("can't bind to {address}: {bound}");
        return Finding::new(
            Severity::Failure,
            what,
            name,
            found,
            "check that `listen` is an address of this machine",
        );
    }
    let mut near = address;
    if address.ip().is_unspecified() {
        near.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    match tokio::time::timeout(patience, TcpStream::connect(near)).await {
        Ok(Ok(_)) => Finding::ok(what, name, format!("the server answers on {address}")),
        _ => Finding::new(
            Severity::Failure,
            what,
            name,
            format!("{address} is in use, but no Fairpost server answers there"),
            "find the process with `ss -ltnp`",
        ),
    }
}

/// Whether a server that runs is reached at the address that others have of it.
async fn own_address(name: &str, listen: SocketAddr, advertised: &str, patience: Duration) -> Finding {
    let what = "own address";
    let dns_warning = |problem: String| {
        let found = format!("the name lookup of {advertised} {problem}");
        Finding::new(
            Severity::Warning,
            what,
            name,
            found,
            "check its DNS record, and each resolver in /etc/resolv.conf",
        )
    };
    let started_at = tokio::time::Instant::now();
    let addresses: Vec<_> = match tokio::net::lookup_host(advertised).await {
        Ok(addresses) => addresses.collect(),
        Err(error) => return dns_warning(format!("fails: {error}")),
    };
    let lookup_time = started_at.elapsed();
    let problem = match tokio::time::timeout(patience, TcpStream::connect(addresses.as_slice())).await {
        Ok(Ok(_)) if lookup_time > patience => {
            return dns_warning(format!("takes {} s", lookup_time.as_secs()));
        }
        Ok(Ok(_)) => return Finding::ok(what, name, format!("reachable at {advertised}")),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => "no answer".to_owned(),
    };
    let found = format!("the server listens on {listen}, but is not reachable at {advertised}: {problem}");
    let advice = format!(
        "check DNS, firewall and port forwarding; listen = \"[::]:{}\" serves IPv4 and IPv6. Behind NAT, \
         try it from another machine",
        listen.port()
    );
    Finding::new(Severity::Warning, what, name, found, advice)
}

/// Checks for signs of a time synchronization service.
pub(super) fn time_service() -> Option<Finding> {
    let what = "time service";
    let found = TIME.iter().find(|path| Path::new(path).exists());
    Some(match found {
        Some(path) => Finding::ok(what, "", format!("{path} exists")),
        None => Finding::new(
            Severity::Note,
            what,
            "",
            "no sign of NTP on this machine",
            "unless the clock is set by the host, as in a container, run chrony or systemd-timesyncd: a server signs \
             no log entries while its clock is off by more than the allowed skew",
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_read_from_its_line() {
        let text = "Limit                     Soft Limit           Hard Limit           Units\n\
                    Max open files            1024                 524288               files\n";
        assert_eq!(open_files(text), Some(1024));
        assert_eq!(
            open_files("Max open files            unlimited            unlimited            files"),
            Some(u64::MAX)
        );
        assert_eq!(open_files("Max processes 3 3 processes"), None);
    }

    #[test]
    fn a_small_disk_is_no_full_disk() {
        let level = |free: u64, percent| rated("n1", free << 20, percent, String::new()).level;
        assert_eq!([level(200, 84), level(800, 84)], [Severity::Warning; 2]);
        assert_eq!([level(200, 5), level(50_000, 84)], [Severity::Failure, Severity::Ok]);
    }

    #[tokio::test]
    async fn a_port_is_free_served_or_not_ours() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let patience = Duration::from_secs(5);
        assert_eq!(port("port", "n1", address, patience).await.level, Severity::Ok);
        drop(listener);
        assert_eq!(port("port", "n1", address, patience).await.level, Severity::Note);
        let elsewhere = "192.0.2.1:7000".parse().unwrap();
        assert_eq!(port("port", "n1", elsewhere, patience).await.level, Severity::Failure);
    }

    #[tokio::test]
    async fn an_address_of_another_family_is_a_warning() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (listen, patience) = (listener.local_addr().unwrap(), Duration::from_secs(60));
        assert_eq!(own_address("n1", listen, &listen.to_string(), patience).await.level, Severity::Ok);
        let check = own_address("n1", listen, &format!("[::1]:{}", listen.port()), patience).await;
        assert!(check.level == Severity::Warning && check.advice.contains("[::]"), "{check:?}");
    }

    #[test]
    fn a_folder_that_takes_no_writes_is_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        assert!(time_writes(folder.path()).is_ok());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(time_writes(Path::new("/proc")).is_err());
        assert_eq!(there(&folder.path().join("not/there")), folder.path());
    }
}
