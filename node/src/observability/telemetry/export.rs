//! Spans on their way to a collector, over OTLP.
//!
//! ```text
//! a span ends ──▶ Bounded ──▶ batches of the SDK, on a thread of their own ──▶ Delivery ──▶ collector
//! ```
//!
//! Nobody waits for any of it. A span that finds no room, or whose batch is not taken in time, is counted and dropped; so a
//! collector that hangs costs some memory, set aside for it, and nothing else.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use opentelemetry::trace::{Link, SpanKind, TraceContextExt as _, TraceId};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{
    self as sdk, BatchConfigBuilder, BatchSpanProcessor, SamplingDecision, SamplingResult, SdkTracerProvider,
    ShouldSample, SpanData, SpanProcessor,
};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::metrics::{Metrics, Reason};
use super::resource;
use crate::config::{Collector, Config, Protocol};

/// Spans that wait, those under way included: about eight megabytes. A busy node makes so many in a minute.
const QUEUED: usize = 8_192;

/// Spans that go out at once.
const BATCH: usize = 512;

/// How long a span waits for company.
const GATHERED_FOR: Duration = Duration::from_secs(1);

/// A collector that has not taken a batch by then hangs.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node that stops waits for its last spans to be taken.
const LAST_SPANS: Duration = Duration::from_secs(1);

/// The way of this process to a collector.
#[derive(Debug)]
pub(crate) struct Export(SdkTracerProvider);

impl Export {
    /// From here on the spans of this process go to the collector that the configuration names. Needs a runtime.
    pub(crate) fn start(config: &Config, collector: &Collector, metrics: Metrics) -> anyhow::Result<Self> {
        let exporter = SpanExporter::builder();
        let exporter = match collector.protocol {
            Protocol::Grpc => {
                exporter.with_tonic().with_endpoint(&collector.url).with_timeout(ANSWER_TIMEOUT).build()
            }
            Protocol::Http => {
                // What the collector is shown is for nobody else.
                let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
                let client = client
                    .timeout(ANSWER_TIMEOUT)
                    .build()
                    .context("cannot speak to the collector of spans")?;
                let exporter = exporter.with_http().with_http_client(client).with_endpoint(&collector.url);
                exporter
                    .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
                    .with_timeout(ANSWER_TIMEOUT)
                    .build()
            }
        };
        let exporter = exporter.context("cannot send spans to telemetry.otlp_url")?;
        let runtime = Handle::current();
        let delivery =
            Delivery { exporter, runtime, metrics: metrics.clone(), is_refused: AtomicBool::new(false) };
        let provider = SdkTracerProvider::builder()
            .with_sampler(AsDecided)
            .with_resource(resource::of_node(config))
            .with_span_processor(Bounded::new(delivery, metrics))
            .build();
        global::set_tracer_provider(provider.clone());
        Ok(Self(provider))
    }

    /// Sends what is left, for a moment.
    pub(crate) async fn finish(self) {
        let finished = tokio::task::spawn_blocking(move || self.0.shutdown_with_timeout(LAST_SPANS));
        if let Ok(Err(error)) = finished.await {
            tracing::warn!(%error, "the last spans did not get to their collector");
        }
    }
}

/// Callers say which trace they are in, as the W3C has it; so does this node.
pub(super) fn speak_w3c() {
    global::set_text_map_propagator(TraceContextPropagator::new());
}

/// Whoever makes the span of a request has decided on it; all others go with what they are a part of.
#[derive(Clone, Debug)]
struct AsDecided;

impl ShouldSample for AsDecided {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        _: TraceId,
        _: &str,
        kind: &SpanKind,
        _: &[KeyValue],
        _: &[Link],
    ) -> SamplingResult {
        let parent = parent.map(|parent| parent.span().span_context().clone());
        let is_followed = parent.as_ref().is_some_and(|parent| parent.is_sampled());
        let decision = match *kind == SpanKind::Server || is_followed {
            true => SamplingDecision::RecordAndSample,
            false => SamplingDecision::Drop,
        };
        let trace_state = parent.map(|parent| parent.trace_state().clone()).unwrap_or_default();
        SamplingResult { decision, attributes: Vec::new(), trace_state }
    }
}

/// Keeps so many spans in memory and no more. The SDK has a bound too, but it tells nobody what it dropped, and does not count
/// what is under way.
#[derive(Debug)]
struct Bounded {
    batches: BatchSpanProcessor,
    metrics: Metrics,
}

impl Bounded {
    fn new(exporter: impl sdk::SpanExporter + 'static, metrics: Metrics) -> Self {
        let config = BatchConfigBuilder::default()
            .with_max_queue_size(QUEUED)
            .with_max_export_batch_size(BATCH)
            .with_scheduled_delay(GATHERED_FOR)
            .build();
        Self { batches: BatchSpanProcessor::builder(exporter).with_batch_config(config).build(), metrics }
    }
}

impl SpanProcessor for Bounded {
    fn on_start(&self, _: &mut sdk::Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if self.metrics.queued.inc() >= QUEUED as i64 {
            self.metrics.queued.dec();
            self.metrics.dropped(Reason::Queue, 1);
        } else {
            self.batches.on_end(span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.batches.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.batches.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.batches.set_resource(resource);
    }
}

/// Hands batches to the collector, and counts what becomes of them.
#[derive(Debug)]
struct Delivery<E> {
    exporter: E,
    runtime: Handle,
    metrics: Metrics,
    /// The last batch was not taken, which was told.
    is_refused: AtomicBool,
}

impl<E: sdk::SpanExporter> sdk::SpanExporter for Delivery<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        // The thread of the SDK, which has nothing else to do, has no runtime of its own; connections need one.
        let taken =
            self.runtime.block_on(async { timeout(ANSWER_TIMEOUT, self.exporter.export(batch)).await });
        let taken = taken.unwrap_or(Err(OTelSdkError::Timeout(ANSWER_TIMEOUT)));
        self.metrics.queued.dec_by(spans as i64);
        match &taken {
            Ok(()) => {
                self.metrics.exported.inc_by(spans as u64);
                self.is_refused.store(false, Ordering::Relaxed);
            }
            Err(error) => {
                self.metrics.dropped(Reason::Collector, spans as u64);
                if !self.is_refused.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "the collector takes no spans: they are dropped until it does");
                }
            }
        }
        taken
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
