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
const FSYNC_WARNING_THRESHOLD: Duration = Duration::from_millis(20);
/// A median above this comes close to the followers' election timeout.
const FSYNC_FAILURE_THRESHOLD: Duration = Duration::from_millis(200);
/// How often a write is timed.
const FSYNC_SAMPLES: usize = 15;
/// Files that RocksDB, the log and the rest keep open.
const BASE_OPEN_FILES: u64 = 2560;
/// How many connections should be able to wait for `accept`.
const MIN_LISTEN_BACKLOG: u64 = 1024;
/// Signs that a time service runs and has set the clock.
const TIME_SERVICE_FILES: [&str; 5] = [
    "/run/systemd/timesync/synchronized",
    "/run/chrony/chronyd.pid",
    "/run/ntpd.pid",
    "/run/openntpd.pid",
    "/run/ntpsec/ntpd.pid",
];

/// Checks the machine that this node runs on.
pub(super) async fn check_all(
    config: &Config,
    advertised: Option<String>,
    timeout: Duration,
) -> Vec<Finding> {
    let name = config.name.as_str();
    let mut findings = vec![check_disk_space(config), check_fsync_latency(config)];
    findings.push(check_open_file_limit(name, config.limits.connections as u64));
    findings.push(check_listen_backlog(name));
    let port_finding = check_port("port", name, config.listen, timeout).await;
    let advertised = advertised.filter(|_| port_finding.level == Severity::Ok);
    findings.push(port_finding);
    if let Some(advertised) = advertised {
        findings.push(check_advertised_address(name, config.listen, &advertised, timeout).await);
    }
    if let Some(address) = config.metrics_listen {
        findings.push(check_port("metrics port", name, address, timeout).await);
    }
    findings
}

fn nearest_existing_directory(path: &Path) -> &Path {
    path.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("/"))
}

fn check_disk_space(config: &Config) -> Finding {
    let check_name = "disk";
    let name = config.name.as_str();
    let Some((free, total)) = resource_usage::disk(nearest_existing_directory(&config.data)) else {
        return Finding::new(
            Severity::Note,
            check_name,
            name,
            "can't determine the free disk space",
            "check it with df",
        );
    };
    let percent = free.saturating_mul(100).checked_div(total).unwrap_or(0);
    let message = format!("{} MiB of {} MiB are free ({percent} %)", free >> 20, total >> 20);
    disk_space_finding(name, free, percent, message)
}

fn disk_space_finding(name: &str, free_bytes: u64, free_percent: u64, message: String) -> Finding {
    let check_name = "disk";
    let advice = "free up space or enlarge the disk: a server whose disk is full rejects new exchanges, though it still serves \
         proofs";
    match FreeSpaceLevel::of(free_bytes, free_percent) {
        // A large share of the disk is free, so it is small rather than full.
        FreeSpaceLevel::Little | FreeSpaceLevel::Gone if free_percent >= ROOMY => {
            let advice =
                "the disk is too small: a server needs at least 1 GiB for its log and state database";
            Finding::new(Severity::Warning, check_name, name, message, advice)
        }
        FreeSpaceLevel::Enough => Finding::ok(check_name, name, message),
        FreeSpaceLevel::Tight => {
            let advice = "keep a third of the disk free: installing a snapshot needs space for a second copy of the \
                state database";
            Finding::new(Severity::Note, check_name, name, message, advice)
        }
        FreeSpaceLevel::Little => Finding::new(Severity::Warning, check_name, name, message, advice),
        FreeSpaceLevel::Gone => Finding::new(Severity::Failure, check_name, name, message, advice),
    }
}

fn check_fsync_latency(config: &Config) -> Finding {
    let check_name = "synced writes";
    let name = config.name.as_str();
    let folder = nearest_existing_directory(&config.data);
    match median_fsync_latency(folder) {
        Err(error) => Finding::new(
            Severity::Failure,
            check_name,
            name,
            format!("{} is not writable: {error}", folder.display()),
            "the server's user needs write access; check whether the disk is read-only or full",
        ),
        Ok(median) => {
            let message = format!("median {:.1} ms", median.as_secs_f64() * 1e3);
            let advice = "deciding a mail's outcome takes three fsyncs: put the server's data on a dedicated SSD \
                with power-loss protection";
            match median {
                slow if slow > FSYNC_FAILURE_THRESHOLD => {
                    Finding::new(Severity::Failure, check_name, name, message, advice)
                }
                slow if slow > FSYNC_WARNING_THRESHOLD => {
                    Finding::new(Severity::Warning, check_name, name, message, advice)
                }
                _ => Finding::ok(check_name, name, message),
            }
        }
    }
}

/// The median of some synced writes to a file without a name.
fn median_fsync_latency(folder: &Path) -> io::Result<Duration> {
    let path = folder.join(format!(".doctor-{}", std::process::id()));
    let mut file = File::options().write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    let mut durations = Vec::with_capacity(FSYNC_SAMPLES);
    for _ in 0..FSYNC_SAMPLES {
        let started_at = Instant::now();
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()?;
        durations.push(started_at.elapsed());
    }
    durations.sort_unstable();
    Ok(durations.get(FSYNC_SAMPLES / 2).copied().unwrap_or_default())
}

fn check_open_file_limit(name: &str, connections: u64) -> Finding {
    let check_name = "open files";
    let needed = connections.saturating_add(BASE_OPEN_FILES);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let Some(limit) = parse_open_file_limit(&limits) else {
        return Finding::new(
            Severity::Note,
            check_name,
            name,
            "can't determine the limit on open files",
            "see `ulimit -n`",
        );
    };
    let message = format!(
        "the limit on open files is {limit}, but a server with all connections in use needs up to {needed}"
    );
    if limit < needed {
        // The node may run with another limit than this command.
        let advice =
            "raise `ulimit -n` before starting a server from this shell; the systemd unit sets LimitNOFILE";
        return Finding::new(Severity::Note, check_name, name, message, advice);
    }
    Finding::ok(check_name, name, message)
}

/// Parses the soft limit on open files from the contents of `/proc/self/limits`.
pub(super) fn parse_open_file_limit(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    match line.split_whitespace().next()? {
        "unlimited" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

fn check_listen_backlog(name: &str) -> Finding {
    let check_name = "backlog";
    let read = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
    match read.ok().and_then(|text| text.trim().parse::<u64>().ok()) {
        Some(backlog) if backlog < MIN_LISTEN_BACKLOG => Finding::new(
            Severity::Note,
            check_name,
            name,
            format!("the kernel limits the listen backlog to {backlog} connections"),
            format!("set sysctl net.core.somaxconn={MIN_LISTEN_BACKLOG} to absorb bursts of connections"),
        ),
        Some(backlog) => Finding::ok(
            check_name,
            name,
            format!("the kernel limits the listen backlog to {backlog} connections"),
        ),
        None => Finding::new(
            Severity::Note,
            check_name,
            name,
            "the value can't be determined on this system",
            "nothing",
        ),
    }
}

/// Checks whether a server listens on this address, or could bind to it.
async fn check_port(check_name: &'static str, name: &str, address: SocketAddr, timeout: Duration) -> Finding {
    let mut listener = TcpListener::bind(address).await;
    let has_failed = listener.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::AddrInUse);
    if has_failed && address.ip() == Ipv6Addr::UNSPECIFIED {
        // As the server does on a machine without IPv6.
        listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await;
    }
    let bind_error = match listener {
        Ok(_free) => {
            let advice = format!(
                "start the server, unless a finding above says not to: `fairpostd run`, or `systemctl start \
                 fairpostd@{name}`"
            );
            return Finding::new(
                Severity::Note,
                check_name,
                name,
                format!("nothing is listening on {address}"),
                advice,
            );
        }
        Err(error) => error,
    };
    if bind_error.kind() != io::ErrorKind::AddrInUse {
        let message = format!("can't bind to {address}: {bind_error}");
        return Finding::new(
            Severity::Failure,
            check_name,
            name,
            message,
            "check that `listen` is an address of this machine",
        );
    }
    let mut local_address = address;
    if address.ip().is_unspecified() {
        local_address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    match tokio::time::timeout(timeout, TcpStream::connect(local_address)).await {
        Ok(Ok(_)) => Finding::ok(check_name, name, format!("the server answers on {address}")),
        _ => Finding::new(
            Severity::Failure,
            check_name,
            name,
            format!("{address} is in use, but no Fairpost server answers there"),
            "find the process with `ss -ltnp`",
        ),
    }
}

/// Checks that a running server is reachable at its advertised address.
async fn check_advertised_address(
    name: &str,
    listen: SocketAddr,
    advertised: &str,
    timeout: Duration,
) -> Finding {
    let check_name = "own address";
    let dns_warning = |problem: String| {
        let message = format!("the name lookup of {advertised} {problem}");
        Finding::new(
            Severity::Warning,
            check_name,
            name,
            message,
            "check its DNS record, and each resolver in /etc/resolv.conf",
        )
    };
    let started_at = tokio::time::Instant::now();
    let addresses: Vec<_> = match tokio::net::lookup_host(advertised).await {
        Ok(addresses) => addresses.collect(),
        Err(error) => return dns_warning(format!("fails: {error}")),
    };
    let lookup_time = started_at.elapsed();
    let problem = match tokio::time::timeout(timeout, TcpStream::connect(addresses.as_slice())).await {
        Ok(Ok(_)) if lookup_time > timeout => {
            return dns_warning(format!("takes {} s", lookup_time.as_secs()));
        }
        Ok(Ok(_)) => return Finding::ok(check_name, name, format!("reachable at {advertised}")),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => "no answer".to_owned(),
    };
    let message = format!("the server listens on {listen}, but is not reachable at {advertised}: {problem}");
    let advice = format!(
        "check DNS, firewall and port forwarding; listen = \"[::]:{}\" serves IPv4 and IPv6. Behind NAT, \
         try it from another machine",
        listen.port()
    );
    Finding::new(Severity::Warning, check_name, name, message, advice)
}

/// Checks for signs of a time synchronization service.
pub(super) fn check_time_service() -> Option<Finding> {
    let check_name = "time service";
    let marker_file = TIME_SERVICE_FILES.iter().find(|path| Path::new(path).exists());
    Some(match marker_file {
        Some(path) => Finding::ok(check_name, "", format!("{path} exists")),
        None => Finding::new(
            Severity::Note,
            check_name,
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
        assert_eq!(parse_open_file_limit(text), Some(1024));
        assert_eq!(
            parse_open_file_limit(
                "Max open files            unlimited            unlimited            files"
            ),
            Some(u64::MAX)
        );
        assert_eq!(parse_open_file_limit("Max processes 3 3 processes"), None);
    }

    #[test]
    fn a_small_disk_is_no_full_disk() {
        let level = |free: u64, percent| disk_space_finding("n1", free << 20, percent, String::new()).level;
        assert_eq!([level(200, 84), level(800, 84)], [Severity::Warning; 2]);
        assert_eq!([level(200, 5), level(50_000, 84)], [Severity::Failure, Severity::Ok]);
    }

    #[tokio::test]
    async fn a_port_is_reported_as_free_served_or_unbindable() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let timeout = Duration::from_secs(5);
        assert_eq!(check_port("port", "n1", address, timeout).await.level, Severity::Ok);
        drop(listener);
        assert_eq!(check_port("port", "n1", address, timeout).await.level, Severity::Note);
        let foreign_address = "192.0.2.1:7000".parse().unwrap();
        assert_eq!(check_port("port", "n1", foreign_address, timeout).await.level, Severity::Failure);
    }

    #[tokio::test]
    async fn an_address_of_another_family_is_a_warning() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (listen, timeout) = (listener.local_addr().unwrap(), Duration::from_secs(60));
        assert_eq!(
            check_advertised_address("n1", listen, &listen.to_string(), timeout).await.level,
            Severity::Ok
        );
        let check =
            check_advertised_address("n1", listen, &format!("[::1]:{}", listen.port()), timeout).await;
        assert!(check.level == Severity::Warning && check.advice.contains("[::]"), "{check:?}");
    }

    #[test]
    fn a_folder_that_takes_no_writes_is_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        assert!(median_fsync_latency(folder.path()).is_ok());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(median_fsync_latency(Path::new("/proc")).is_err());
        assert_eq!(nearest_existing_directory(&folder.path().join("not/there")), folder.path());
    }
}
