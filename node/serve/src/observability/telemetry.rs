//! Logs to stderr, and traces to an OTLP collector.
//!
//! | file | subject |
//! |---|---|
//! | `requests`, `sampler` | choose the sampled requests, and record them |
//! | `sample_gossip` | shares the sampler's counts between nodes |
//! | `export` | sends spans to the collector |
//! | `resource` | describes the node to collectors |
//! | `lines` | adds trace ids to log lines |

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::global::{self, BoxedSpan};
use opentelemetry::trace::{SpanBuilder, Tracer};
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt as _, Targets, dynamic_filter_fn};
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, registry};

use crate::config::{Log, LogFormat};

mod export;
mod lines;
mod metrics;
mod requests;
pub mod resource;
mod sample_gossip;
mod sampler;

pub use export::Export;
pub(crate) use export::collector_channel;
pub use metrics::Metrics;
pub(crate) use requests::RequestTrace;
pub use requests::Requests;
pub use requests::set_project;
pub use resource::on_the_wire as resource;
pub use sample_gossip::gossip;

/// The instrumentation scope of all spans.
const SCOPE: &str = "meridian";

/// Belongs to the process, as the logger does.
static IS_RAFT_STOPPING: AtomicBool = AtomicBool::new(false);

/// Starts logging. `stderr` must not block. Once per process: a second call changes nothing.
pub fn start<W: io::Write + 'static>(log: &Log, stderr: fn() -> W) {
    let filter = EnvFilter::try_new(&log.filter).unwrap_or_else(|_| EnvFilter::new("info"));
    // Without a hint, the combined filter would lose the level of the first one.
    let filter =
        filter.and(dynamic_filter_fn(|line, _| !is_expected(line)).with_max_level_hint(Level::TRACE));
    let lines = fmt::layer().with_writer(stderr);
    let lines = match log.format {
        LogFormat::Text => lines.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).map_event_format(lines::WithTrace).boxed(),
    };
    // Log lines within a sampled request become events of its span.
    let spans = tracing_opentelemetry::layer()
        .with_tracer(GlobalTracer)
        .with_location(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
        .with_filter(Targets::new().with_target("meridian", Level::INFO));
    // Only a second call fails, and then the first one's settings stand.
    let _ = registry().with(spans).with(lines.with_filter(filter)).try_init();
    std::panic::set_hook(Box::new(panicked));
}

/// Tells the logger that the node stops Raft on purpose.
pub fn expect_raft_to_stop() {
    IS_RAFT_STOPPING.store(true, Ordering::Relaxed);
}

/// openraft's handle logs an error for each call that a stop cuts short, such as a read that waits for a majority.
/// Its core and its storage report real failures under other targets.
fn is_expected(line: &Metadata<'_>) -> bool {
    IS_RAFT_STOPPING.load(Ordering::Relaxed) && line.target().starts_with("openraft::raft::")
}

/// Looks up the global tracer for each span, because logging starts before the exporter does.
#[derive(Debug)]
struct GlobalTracer;

impl Tracer for GlobalTracer {
    type Span = BoxedSpan;

    fn build_with_context(&self, span: SpanBuilder, parent: &opentelemetry::Context) -> BoxedSpan {
        global::tracer(SCOPE).build_with_context(span, parent)
    }
}

fn panicked(info: &PanicHookInfo<'_>) {
    // The message may quote a user's context, and anyone with a public key could repeat it. The client gets an error instead.
    if meridian_evaluation::holds_context() {
        return tracing::debug!(
            location = info.location().map(tracing::field::display),
            "an evaluation failed"
        );
    }
    let thread = std::thread::current();
    tracing::error!(
        location = info.location().map(tracing::field::display),
        thread = thread.name().unwrap_or("unnamed"),
        "panic: {}",
        info.payload_as_str().unwrap_or("without a message")
    );
}

/// Formats an error and its causes in one line.
pub fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.fold(error.to_string(), |line, cause| format!("{line}: {cause}"))
}
