//! The steps of a change that is followed through the cluster, as spans.
//!
//! The context travels as a W3C `traceparent`: in the command, and in the metadata of calls between nodes. Hardly any change is
//! followed; the others carry none, and cost a look. This knows the interface of OpenTelemetry and no more: whether there is
//! anybody to take the spans is for the daemon to say, and without that nothing happens here.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use meridian_model::{EnvironmentRef, wire};
use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt as _};
use opentelemetry::{Context, KeyValue, global};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

/// Who makes the spans.
const SCOPE: &str = "meridian";

/// The header, and the key in metadata.
pub(crate) const TRACEPARENT: &str = "traceparent";

/// Steps that follow from one change on one node, of which it may wake fifty thousand streams: enough to see how they fared.
const FOLLOWED: u32 = 8;

/// A step under way. It ends when dropped.
pub(crate) struct Step(Context);

impl Step {
    /// Of what the caller does, if that is followed.
    pub(crate) fn begin(name: &'static str) -> Option<Self> {
        Some(Self::of(name, &current()?))
    }

    /// Of an encoded command, if that is followed.
    pub(crate) fn of_command(name: &'static str, command: &Bytes) -> Option<Self> {
        Some(Self::of(name, &read(wire::traceparent(command.clone()))?))
    }

    /// Of a call from another node, if that is followed.
    pub(crate) fn of_call(name: &'static str, metadata: &MetadataMap) -> Option<Self> {
        Some(Self::of(name, &read(metadata.get(TRACEPARENT)?.to_str().ok()?.to_owned())?))
    }

    fn of(name: &'static str, parent: &Context) -> Self {
        Self(
            parent.with_span(SpanBuilder::from_name(name).start_with_context(&global::tracer(SCOPE), parent)),
        )
    }

    /// For the command that follows from it.
    pub(crate) fn traceparent(&self) -> String {
        write(&self.0)
    }

    /// Adds a part of it that is over.
    pub(crate) fn part(&self, name: &'static str, began: SystemTime, ended: SystemTime) {
        let part = SpanBuilder::from_name(name).with_start_time(began);
        part.start_with_context(&global::tracer(SCOPE), &self.0).end_with_timestamp(ended);
    }

    /// For those whom it wakes.
    pub(crate) fn cause(&self) -> Cause {
        // Without the span itself, which would not end before the last of them has forgotten it.
        let step = Context::new().with_remote_span_context(self.0.span().span_context().clone());
        Cause(Arc::new(Woke { step, left: AtomicU32::new(FOLLOWED) }))
    }
}

/// The change that woke somebody, where it is followed. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Cause(Arc<Woke>);

#[derive(Debug)]
struct Woke {
    step: Context,
    left: AtomicU32,
}

impl Cause {
    /// Notes what followed from it in an environment, from then until now. Of each change a node notes the first eight.
    pub fn led_to(&self, name: &'static str, at: &EnvironmentRef, began: SystemTime) {
        let Woke { step, left } = &*self.0;
        if left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            let attributes = [KeyValue::new("meridian.environment", at.to_string())];
            let span = SpanBuilder::from_name(name).with_start_time(began).with_attributes(attributes);
            span.start_with_context(&global::tracer(SCOPE), step).end();
        }
    }
}

/// What the caller does, if that is followed.
fn current() -> Option<Context> {
    let is_followed = Context::map_current(|context| context.span().span_context().is_sampled());
    is_followed.then(Context::current)
}

/// The context of what the caller does, for a call to another node.
pub(crate) fn outgoing() -> Option<MetadataValue<Ascii>> {
    write(&current()?).parse().ok()
}

fn write(context: &Context) -> String {
    let mut carrier = HashMap::new();
    global::get_text_map_propagator(|w3c| w3c.inject_context(context, &mut carrier));
    // Vendor state (`tracestate`) is not passed on to other nodes.
    carrier.remove(TRACEPARENT).unwrap_or_default()
}

/// `None` where nothing is followed, or nobody here would take its spans.
fn read(traceparent: String) -> Option<Context> {
    if traceparent.is_empty() {
        return None;
    }
    let carrier = HashMap::from([(TRACEPARENT.to_owned(), traceparent)]);
    let context = global::get_text_map_propagator(|w3c| w3c.extract_with_context(&Context::new(), &carrier));
    let is_followed = context.span().span_context().is_sampled();
    is_followed.then_some(context)
}
