//! Log output, with a filter that can be changed at run time.
//!
//! # Specification
//!
//! Lines go to standard error, as text or JSON. A changed filter lasts until the next restart. Unless the filter
//! enables a level below info, each call site is limited to a few lines a minute (`LogBurstLimiter`); the next line
//! reports the number suppressed in the field `left_out`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{fmt, io};

use fairpost_api::v1::LogFilter;
use fairpost_common::log_filter;
use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use crate::host::log_throttle::{LogBurstLimiter, THROTTLE_INTERVAL};

/// The filter of the process-wide log.
static FILTER: OnceLock<LogLevelFilter> = OnceLock::new();

/// Added to a filter that does not name openraft: these modules report each overtaken heartbeat as a failure.
const OPENRAFT_DIRECTIVES: [&str; 2] =
    ["openraft::replication=off", "openraft::engine::handler::replication_handler=off"];

pub type LogLayer = Box<dyn Layer<Registry> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputFormat {
    Text,
    Json,
}

/// The current log filter, and a handle to change it.
pub(crate) struct LogLevelFilter {
    pub(crate) configured: String,
    current: Mutex<String>,
    handle: reload::Handle<EnvFilter, Registry>,
    is_verbose: Arc<AtomicBool>,
}

/// Creates a layer that writes the events that pass `filter` to standard error.
pub fn to_stderr(filter: &str, output_format: OutputFormat) -> Result<LogLayer, ParseError> {
    let (log_layer, filter) = build_layer(filter, output_format, io::stderr)?;
    // Only the first layer's filter is registered. That of a later one cannot be changed at run time.
    let _ = FILTER.set(filter);
    Ok(log_layer)
}

fn build_layer<W>(
    filter: &str,
    output_format: OutputFormat,
    writer: W,
) -> Result<(LogLayer, LogLevelFilter), ParseError>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let env_filter = parse(filter)?;
    let is_verbose = Arc::new(AtomicBool::new(is_verbose(&env_filter)));
    let (reloadable_filter, handle) = reload::Layer::new(env_filter);
    let verbose_flag = Arc::clone(&is_verbose);
    // A write error, such as a closed pipe, must not panic the task that logs.
    let fmt_layer = tracing_subscriber::fmt::layer().log_internal_errors(false).with_writer(writer);
    let log_layer = match output_format {
        OutputFormat::Text => {
            let fmt_layer = fmt_layer.with_ansi(false);
            fmt_layer
                .map_event_format(|format| RateLimitedFormat::new(format, output_format, verbose_flag))
                .with_filter(reloadable_filter)
                .boxed()
        }
        OutputFormat::Json => {
            let fmt_layer = fmt_layer.json();
            fmt_layer
                .map_event_format(|format| RateLimitedFormat::new(format, output_format, verbose_flag))
                .with_filter(reloadable_filter)
                .boxed()
        }
    };
    let (configured, current) = (filter.to_owned(), Mutex::new(filter.to_owned()));
    Ok((log_layer, LogLevelFilter { configured, current, handle, is_verbose }))
}

fn parse(filter: &str) -> Result<EnvFilter, ParseError> {
    let mut env_filter = EnvFilter::try_new(log_filter::normalize(filter))?;
    if !filter.contains("openraft") {
        for directive in OPENRAFT_DIRECTIVES {
            env_filter = env_filter.add_directive(directive.parse()?);
        }
    }
    Ok(env_filter)
}

/// Whether the filter enables a level below info.
fn is_verbose(filter: &EnvFilter) -> bool {
    filter.max_level_hint().is_none_or(|max_level| max_level > LevelFilter::INFO)
}

impl LogLevelFilter {
    pub(crate) fn set(&self, filter: &str) -> Result<(), String> {
        let env_filter = parse(filter).map_err(|problem| problem.to_string())?;
        let is_verbose = is_verbose(&env_filter);
        let mut current = self.current.lock();
        self.handle.reload(env_filter).map_err(|problem| problem.to_string())?;
        self.is_verbose.store(is_verbose, Ordering::Relaxed);
        filter.clone_into(&mut current);
        Ok(())
    }

    pub(crate) fn to_response(&self) -> LogFilter {
        LogFilter { filter: self.current.lock().clone(), configured: self.configured.clone() }
    }
}

/// The filter of this process's log; `None` if the program that embeds the node has set up its own logging.
pub(crate) fn filter() -> Option<&'static LogLevelFilter> {
    FILTER.get()
}

/// Logs an error if the configured filter seems to misspell its level. That filter would hide a warning.
pub fn report_unknown_level() {
    if let Some(problem) = filter().and_then(|filter| log_filter::unknown_level(&filter.configured)) {
        tracing::error!("{problem}");
    }
}

/// Wraps a formatter, and limits the lines per minute of each call site.
struct RateLimitedFormat<F> {
    format: F,
    output_format: OutputFormat,
    burst_limiter: LogBurstLimiter<Identifier>,
    /// Whether a level below info is enabled, which disables the limit.
    is_verbose: Arc<AtomicBool>,
}

impl<F> RateLimitedFormat<F> {
    fn new(format: F, output_format: OutputFormat, is_verbose: Arc<AtomicBool>) -> Self {
        Self { format, output_format, burst_limiter: LogBurstLimiter::default(), is_verbose }
    }
}

impl<S, N, F> FormatEvent<S, N> for RateLimitedFormat<F>
where
    S: Subscriber + for<'s> LookupSpan<'s>,
    N: for<'w> FormatFields<'w> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if self.is_verbose.load(Ordering::Relaxed) || *event.metadata().level() > Level::INFO {
            return self.format.format_event(context, writer, event);
        }
        let Some(decision) = self.burst_limiter.try_log(event.metadata().callsite(), Instant::now()) else {
            return Ok(());
        };
        if decision.suppressed == 0 && !decision.is_last {
            return self.format.format_event(context, writer, event);
        }
        let mut line = String::new();
        self.format.format_event(context, Writer::new(&mut line), event)?;
        let line = line.trim_end();
        let (line, line_end) = match self.output_format {
            OutputFormat::Text => (line, ""),
            OutputFormat::Json => (line.strip_suffix('}').unwrap_or(line), "}"),
        };
        writer.write_str(line)?;
        let mut write_field = |name: &str, value: u64| match self.output_format {
            OutputFormat::Text => write!(writer, " {name}={value}"),
            OutputFormat::Json => write!(writer, ",\"{name}\":{value}"),
        };
        if decision.suppressed > 0 {
            write_field("left_out", decision.suppressed)?;
        }
        if decision.is_last {
            write_field("next_after_seconds", THROTTLE_INTERVAL.as_secs())?;
        }
        writeln!(writer, "{line_end}")
    }
}

#[cfg(test)]
mod tests {
    use tracing::{debug, error, subscriber, warn};
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[derive(Clone, Default)]
    struct LogBuffer(Arc<Mutex<Vec<u8>>>);

    impl io::Write for LogBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl LogBuffer {
        fn take_lines(&self) -> Vec<String> {
            String::from_utf8(std::mem::take(&mut self.0.lock()))
                .unwrap()
                .lines()
                .map(str::to_owned)
                .collect()
        }
    }

    fn capture_logs(filter: &str, format: OutputFormat, test: impl FnOnce(&LogBuffer, &LogLevelFilter)) {
        let buffer = LogBuffer::default();
        let writer = buffer.clone();
        let (logs, filter) = build_layer(filter, format, move || writer.clone()).unwrap();
        subscriber::with_default(tracing_subscriber::registry().with(logs), || test(&buffer, &filter));
    }

    fn flood() {
        for number in 0..1000 {
            warn!(number, "a member does not answer");
            debug!(number, "in detail");
        }
    }

    #[test]
    fn only_off_hides_errors() {
        capture_logs("info", OutputFormat::Text, |buffer, filter| {
            for (text, expected_lines) in [
                ("warning", 2),
                ("info ", 2),
                ("verbose", 1),
                ("", 1),
                ("fairpost_node::consensus=debug", 1),
                ("openraft=off", 1),
                ("[request]=debug", 1),
                ("off", 0),
                ("fairpost_node::consensus=debug,OFF", 0),
                ("fairpost_node::keys=off", 0),
            ] {
                filter.set(text).unwrap();
                error!(target: "fairpost_node::keys", "the TLS key is damaged");
                warn!(target: "fairpost_node::keys", "the certificate expires");
                assert_eq!(buffer.take_lines().len(), expected_lines, "{text:?}");
            }
        });
    }

    #[test]
    fn replication_failures_are_logged_only_on_request() {
        capture_logs("info", OutputFormat::Text, |buffer, filter| {
            let lines = || {
                warn!(target: "openraft::replication", "overtaken");
                warn!(target: "openraft::engine::handler::replication_handler", "overtaken");
                warn!(target: "openraft::storage", "unrelated");
                buffer.take_lines()
            };
            assert!(matches!(&lines()[..], [line] if line.ends_with("unrelated")));
            filter.set("info,openraft=warn").unwrap();
            assert_eq!(lines().len(), 3);
        });
    }

    #[test]
    fn a_line_that_repeats_is_written_ten_times() {
        for format in [OutputFormat::Text, OutputFormat::Json] {
            capture_logs("info", format, |buffer, filter| {
                flood();
                let lines = buffer.take_lines();
                assert_eq!(lines.len(), 10, "{lines:#?}");
                let last = &lines[9];
                assert!(last.contains("next_after_seconds") && last.contains("does not answer"), "{last}");
                if format == OutputFormat::Json {
                    let parsed: serde_json::Value = serde_json::from_str(last).unwrap();
                    assert_eq!(parsed["next_after_seconds"], 60);
                }
                // The debug level is not throttled.
                filter.set("debug").unwrap();
                flood();
                assert_eq!(buffer.take_lines().len(), 2000);
                filter.set("error").unwrap();
                flood();
                assert_eq!(buffer.take_lines().len(), 0);
                assert!(filter.set("this=is=none").is_err());
                assert_eq!(filter.to_response().filter, "error");
            });
        }
    }
}
