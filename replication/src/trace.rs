//! Tracing spans for a sampled change on its way through the cluster.
//!
//! The context travels as a W3C `traceparent` in the command and in the metadata of peer calls. Unsampled
//! changes carry none. No spans are created unless the daemon installs an OpenTelemetry provider.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use meridian_model::{EnvironmentRef, wire};
use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt as _};
use opentelemetry::{Context, KeyValue, global};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

const SCOPE: &str = "meridian";

pub(crate) const TRACEPARENT: &str = "traceparent";

/// Bounds the spans per change and node, because a change may wake fifty thousand streams.
const MAX_CHILD_SPANS: u32 = 8;

/// A span that ends when dropped. The constructors return `None` unless the parent is sampled.
pub(crate) struct Step(Context);

impl Step {
    /// Starts a child of the current span.
    pub(crate) fn begin(name: &'static str) -> Option<Self> {
        Some(Self::of(name, &current()?))
    }

    pub(crate) fn of_command(name: &'static str, command: &Bytes) -> Option<Self> {
        Some(Self::of(name, &read(wire::traceparent(command.clone()))?))
    }

    pub(crate) fn of_call(name: &'static str, metadata: &MetadataMap) -> Option<Self> {
        Some(Self::of(name, &read(metadata.get(TRACEPARENT)?.to_str().ok()?.to_owned())?))
    }

    fn of(name: &'static str, parent: &Context) -> Self {
        Self(
            parent.with_span(SpanBuilder::from_name(name).start_with_context(&global::tracer(SCOPE), parent)),
        )
    }

    pub(crate) fn traceparent(&self) -> String {
        write(&self.0)
    }

    /// Adds a finished child span.
    pub(crate) fn part(&self, name: &'static str, began: SystemTime, ended: SystemTime) {
        let part = SpanBuilder::from_name(name).with_start_time(began);
        part.start_with_context(&global::tracer(SCOPE), &self.0).end_with_timestamp(ended);
    }

    /// Returns the parent context for the watchers that this step wakes.
    pub(crate) fn cause(&self) -> Cause {
        // Holds only the span's context, because watchers would otherwise keep the span open.
        let step = Context::new().with_remote_span_context(self.0.span().span_context().clone());
        Cause(Arc::new(CauseState { step, left: AtomicU32::new(MAX_CHILD_SPANS) }))
    }
}

/// The sampled change that woke a watcher. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Cause(Arc<CauseState>);

#[derive(Debug)]
struct CauseState {
    step: Context,
    left: AtomicU32,
}

impl Cause {
    /// Records a child span from `began` until now. Only the first eight are kept.
    pub fn led_to(&self, name: &'static str, at: &EnvironmentRef, began: SystemTime) {
        let CauseState { step, left } = &*self.0;
        if left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            let attributes = [KeyValue::new("meridian.environment", at.to_string())];
            let span = SpanBuilder::from_name(name).with_start_time(began).with_attributes(attributes);
            span.start_with_context(&global::tracer(SCOPE), step).end();
        }
    }
}

/// Returns the current context if it is sampled.
fn current() -> Option<Context> {
    let is_sampled = Context::map_current(|context| context.span().span_context().is_sampled());
    is_sampled.then(Context::current)
}

/// Returns the `traceparent` for a call to a peer.
pub(crate) fn outgoing() -> Option<MetadataValue<Ascii>> {
    write(&current()?).parse().ok()
}

fn write(context: &Context) -> String {
    let mut carrier = HashMap::new();
    global::get_text_map_propagator(|w3c| w3c.inject_context(context, &mut carrier));
    // Vendor state (`tracestate`) is not passed on to other nodes.
    carrier.remove(TRACEPARENT).unwrap_or_default()
}

/// Returns `None` if the trace is unsampled, or no propagator is installed.
fn read(traceparent: String) -> Option<Context> {
    if traceparent.is_empty() {
        return None;
    }
    let carrier = HashMap::from([(TRACEPARENT.to_owned(), traceparent)]);
    let context = global::get_text_map_propagator(|w3c| w3c.extract_with_context(&Context::new(), &carrier));
    let is_sampled = context.span().span_context().is_sampled();
    is_sampled.then_some(context)
}
