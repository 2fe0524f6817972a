//! What a node says of its work: lines on stderr, and spans to a collector.
//!
//! | file | subject |
//! |---|---|
//! | `requests`, `sampler` | which requests are followed, and what is told of them |
//! | `sharing` | the same, agreed on roughly between the nodes |
//! | `export` | spans on their way to a collector |
//! | `resource` | what collectors are told of the node |
//! | `lines` | the ids of traces in the log |

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::panic::PanicHookInfo;

use opentelemetry::global::{self, BoxedSpan};
use opentelemetry::trace::{SpanBuilder, Tracer};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, registry};

use crate::config::{Log, LogFormat};

mod export;
mod lines;
mod metrics;
mod requests;
mod resource;
mod sampler;
mod sharing;

pub(crate) use export::Export;
pub use metrics::Metrics;
pub use requests::Requests;
pub(crate) use requests::{Answering, let_in};
pub(crate) use resource::on_the_wire as resource;
pub(crate) use sharing::keep as share;

/// Who makes the spans.
const SCOPE: &str = "meridian";

/// Starts logging. Once per process: a second call changes nothing.
pub fn start(log: &Log) {
    let filter = EnvFilter::try_new(&log.filter).unwrap_or_else(|_| EnvFilter::new("info"));
    let lines = fmt::layer().with_writer(io::stderr);
    let lines = match log.format {
        LogFormat::Text => lines.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).map_event_format(lines::WithTrace).boxed(),
    };
    // What is logged within a request that is followed is told to the collector too.
    let spans = tracing_opentelemetry::layer()
        .with_tracer(Late)
        .with_location(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
        .with_filter(Targets::new().with_target("meridian", Level::INFO));
    // Only a second call fails, and then the first one's settings stand.
    let _ = registry().with(spans).with(lines.with_filter(filter)).try_init();
    std::panic::set_hook(Box::new(panicked));
}

/// Makes spans for whoever takes them by then: logging starts before the configured collector is known to be usable.
#[derive(Debug)]
struct Late;

impl Tracer for Late {
    type Span = BoxedSpan;

    fn build_with_context(&self, span: SpanBuilder, parent: &opentelemetry::Context) -> BoxedSpan {
        global::tracer(SCOPE).build_with_context(span, parent)
    }
}

fn panicked(info: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    tracing::error!(
        location = info.location().map(tracing::field::display),
        thread = thread.name().unwrap_or("unnamed"),
        "panic: {}",
        info.payload_as_str().unwrap_or("without a message")
    );
}

/// An error and what caused it, in one line.
pub fn with_causes(error: &dyn Error) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        line.extend([": ", &error.to_string()]);
        cause = error.source();
    }
    line
}
