//! Traces and logs sampled requests.
//!
//! The node decides once, as soon as it knows a request's project, so that a trace is complete. Of other
//! requests it keeps enough to report them afterwards if they fail or are slow. Client errors and denials do
//! not count as failures, because any client could fill the log with them.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use axum::http::{Extensions, HeaderMap, HeaderName, HeaderValue};
use meridian_model::Name;
use opentelemetry::trace::{Span as _, SpanBuilder, SpanKind, Status, TraceContextExt as _};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_http::HeaderExtractor;
use tonic::Code;
use tracing::Span;

use super::SCOPE;
use super::export::use_w3c_propagation;
use super::metrics::{Metrics, SamplingReason};
use super::sampler::{self, Sampler};
use crate::config;

/// Bounds the requests that are sampled because they fail, are slow, or have a sampled caller. The rest are
/// only counted.
const MAX_REPORTS_PER_S: u64 = 1_000;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// A response header of W3C Trace Context Level 2.
const TRACERESPONSE: HeaderName = HeaderName::from_static("traceresponse");

/// Samples the requests of one node. Cheap to clone. The default samples none.
#[derive(Clone, Debug, Default)]
pub struct Requests(Option<Arc<Inner>>);

#[derive(Debug)]
struct Inner {
    sampler: Sampler,
    one_in: u32,
    slow_after: Duration,
    log: bool,
    began: Instant,
    /// The current second in the high 32 bits, and its reported requests in the low ones.
    reported: AtomicU64,
    metrics: Metrics,
}

impl Requests {
    /// Samples no requests if neither a collector nor the request log is configured.
    pub fn new(config: &config::Telemetry, metrics: Metrics) -> Self {
        let config::Telemetry { collector, log_requests: log, sampling } = config;
        let config::Sampling { first, one_in, slow_after } = *sampling;
        let is_enabled = *log || collector.is_some();
        if is_enabled {
            use_w3c_propagation();
        }
        let inner = is_enabled.then(|| Inner {
            sampler: Sampler::new(first),
            one_in,
            slow_after,
            log: *log,
            began: Instant::now(),
            reported: AtomicU64::new(0),
            metrics,
        });
        Self(inner.map(Arc::new))
    }

    /// `None` if sampling is off.
    pub(super) fn sampler(&self) -> Option<&Sampler> {
        Some(&self.0.as_ref()?.sampler)
    }

    /// Starts to track a request when its headers arrive.
    pub fn begin(
        &self,
        method: &Arc<str>,
        headers: &HeaderMap,
        from: Option<SocketAddr>,
        began: Instant,
    ) -> RequestTrace {
        let request = self.0.as_ref().map(|inner| {
            let caller = headers.contains_key(&TRACEPARENT).then(|| {
                let headers = HeaderExtractor(headers);
                global::get_text_map_propagator(|w3c| w3c.extract_with_context(&Context::new(), &headers))
            });
            let (inner, method) = (inner.clone(), method.clone());
            let (waits, decided) = (AtomicBool::new(false), OnceLock::new());
            Request(Arc::new(RequestState { inner, method, from, began, waits, caller, decided }))
        });
        RequestTrace(request)
    }
}

impl Inner {
    fn choose(&self, kind: sampler::Kind, caller: Option<&Context>) -> Option<SamplingReason> {
        if self.sampler.is_first(kind) {
            return Some(SamplingReason::First);
        }
        if self.one_in > 0 && fastrand::u32(..self.one_in) == 0 {
            return Some(SamplingReason::Chance);
        }
        let is_asked = caller.is_some_and(|caller| caller.span().span_context().is_sampled());
        (is_asked && self.may_report()).then_some(SamplingReason::Asked)
    }

    /// Whether the limit of this second allows one more.
    fn may_report(&self) -> bool {
        const COUNT_BITS: u32 = 32;
        let second = self.began.elapsed().as_secs();
        let count =
            |reported: u64| if reported >> COUNT_BITS == second { reported & u64::from(u32::MAX) } else { 0 };
        let one_more = |reported: u64| {
            let reported = count(reported);
            (reported < MAX_REPORTS_PER_S).then_some((second << COUNT_BITS) | (reported + 1))
        };
        let may = self.reported.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok();
        if !may {
            self.metrics.withheld.inc();
        }
        may
    }
}

/// A request extension by which a handler reports the project.
#[derive(Clone)]
pub(crate) struct Request(Arc<RequestState>);

struct RequestState {
    inner: Arc<Inner>,
    method: Arc<str>,
    from: Option<SocketAddr>,
    began: Instant,
    /// A long poll never counts as slow.
    waits: AtomicBool,
    /// The trace that the caller is in.
    caller: Option<Context>,
    decided: OnceLock<Decided>,
}

struct Decided {
    project: Option<Name>,
    sampled: Option<Sampled>,
}

struct Sampled {
    why: SamplingReason,
    /// Holds the span of the whole request.
    context: Context,
    /// A child span for the work after admission, and for its log lines.
    work: Span,
}

impl Request {
    /// Makes the sampling decision for an admitted request.
    pub(crate) async fn set_project(&self, project: Option<&Name>) {
        let decided = self.0.decided.get_or_init(|| self.0.decide(project));
        if decided.sampled.is_some() {
            // Yields so that [`RequestTrace::work`] enters the new span at the next poll.
            tokio::task::yield_now().await;
        }
    }
}

/// Calls [`Request::set_project`] for the request with these extensions.
pub async fn set_project(extensions: &Extensions, project: Option<&Name>) {
    if let Some(request) = extensions.get::<Request>() {
        request.set_project(project).await;
    }
}

impl RequestState {
    fn decide(&self, project: Option<&Name>) -> Decided {
        let kind = sampler::kind(project.map_or("", Name::as_str), &self.method);
        let why = self.inner.choose(kind, self.caller.as_ref());
        let sampled = why.map(|why| {
            let context = self.span(project, why);
            let admission = SpanBuilder::from_name("admission").with_start_time(self.began_at());
            admission.start_with_context(&global::tracer(SCOPE), &context).end();
            let attached = context.clone().attach();
            let work = tracing::info_span!("work");
            drop(attached);
            Sampled { why, context, work }
        });
        Decided { project: project.cloned(), sampled }
    }

    /// Creates the request's span, backdated to its arrival.
    fn span(&self, project: Option<&Name>, why: SamplingReason) -> Context {
        let mut attributes = vec![KeyValue::new("meridian.followed", why.name())];
        attributes.extend(project.map(|project| KeyValue::new("meridian.project", project.to_string())));
        attributes.extend(self.from.map(|from| KeyValue::new("client.address", from.ip().to_string())));
        let span = SpanBuilder::from_name(self.method.to_string())
            .with_kind(SpanKind::Server)
            .with_start_time(self.began_at())
            .with_attributes(attributes);
        let caller = self.caller.clone().unwrap_or_default();
        caller.with_span(span.start_with_context(&global::tracer(SCOPE), &caller))
    }

    fn began_at(&self) -> SystemTime {
        SystemTime::now() - self.began.elapsed()
    }

    fn sampled(&self) -> Option<&Sampled> {
        self.decided.get()?.sampled.as_ref()
    }

    fn end(&self, code: &str, has_failed: bool) {
        let took = self.began.elapsed();
        let project = self.decided.get().and_then(|decided| decided.project.as_ref());
        let (why, context) = match self.sampled() {
            Some(Sampled { why, context, .. }) => (*why, context.clone()),
            None => {
                let why = if has_failed {
                    SamplingReason::Failed
                } else if took >= self.inner.slow_after && !self.waits.load(Ordering::Relaxed) {
                    SamplingReason::Slow
                } else {
                    return;
                };
                if !self.inner.may_report() {
                    return;
                }
                (why, self.span(project, why))
            }
        };
        let span = context.span();
        span.set_attribute(KeyValue::new("meridian.code", code.to_owned()));
        if has_failed {
            span.set_status(Status::error(code.to_owned()));
        }
        span.end();
        self.inner.metrics.sampled(why);
        if self.inner.log {
            let _attached = context.clone().attach();
            tracing::info!(
                target: "meridian::request",
                method = &*self.method,
                project = project.map(Name::as_str),
                code,
                took_ms = took.as_micros() as f64 / 1e3,
                from = self.from.map(|from| tracing::field::display(from.ip())),
                why = why.name(),
                // The number of requests that this line represents.
                stands_for = if why == SamplingReason::Chance { self.inner.one_in } else { 1 },
                "answered"
            );
        }
    }
}

/// The trace of a request in progress. Dropping it before its end records a cancellation.
pub struct RequestTrace(Option<Request>);

impl RequestTrace {
    /// Lets a tonic handler find the trace.
    pub(crate) fn attach_to(&self, extensions: &mut Extensions) {
        if let Some(request) = &self.0 {
            extensions.insert(request.clone());
        }
    }

    /// See [`Request::set_project`].
    pub(crate) async fn set_project(&self, project: &Name) {
        if let Some(request) = &self.0 {
            request.set_project(Some(project)).await;
        }
    }

    /// Marks a long poll, which never counts as slow.
    pub(crate) fn waits(&self) {
        if let Some(Request(state)) = &self.0 {
            state.waits.store(true, Ordering::Relaxed);
        }
    }

    /// Polls the handler, inside the request's span once it is sampled.
    pub(crate) async fn work<F: Future>(&self, answer: F) -> F::Output {
        let Some(Request(state)) = &self.0 else { return answer.await };
        let mut answer = pin!(answer);
        poll_fn(|task| {
            let sampled = state.sampled();
            let _attached = sampled.map(|sampled| sampled.context.clone().attach());
            let _entered = sampled.map(|sampled| sampled.work.enter());
            answer.as_mut().poll(task)
        })
        .await
    }

    pub(crate) fn end_grpc(self, code: Code, name: &str, headers: &mut HeaderMap) {
        let has_failed = crate::observability::slo::is_good(code) == Some(false);
        self.end(name, has_failed, headers);
    }

    /// Ends the trace when the response begins, and sends the client its id.
    pub(crate) fn end(mut self, code: &str, has_failed: bool, headers: &mut HeaderMap) {
        let Some(Request(state)) = self.0.take() else { return };
        if let Some(sampled) = state.sampled() {
            let span = sampled.context.span();
            let ids = span.span_context();
            // Without a collector, only the caller's ids exist.
            if ids.is_valid() {
                let response = format!("00-{}-{}-01", ids.trace_id(), ids.span_id());
                headers
                    .extend(HeaderValue::try_from(response).ok().map(|response| (TRACERESPONSE, response)));
            }
        }
        state.end(code, has_failed);
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        if let Some(Request(state)) = self.0.take() {
            state.end("CANCELLED", false);
        }
    }
}

#[cfg(test)]
mod tests;
