//! Exports spans over OTLP, in batches on a thread of the OpenTelemetry SDK.
//!
//! Requests never wait for the export. Spans that overflow the queue or time out are counted and dropped, so
//! a hanging collector costs only bounded memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use opentelemetry::trace::{Link, SpanKind, TraceContextExt as _, TraceId};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{
    self as sdk, BatchConfigBuilder, BatchSpanProcessor, SamplingDecision, SamplingResult, SdkTracerProvider,
    ShouldSample, SpanData, SpanProcessor,
};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::metrics::{Metrics, Reason};
use super::resource;
use crate::config::{Collector, Config, Protocol};
use crate::outbound;

/// Includes spans in flight. About 8 MB, or a minute of a busy node.
const MAX_QUEUED_SPANS: usize = 8_192;

const MAX_BATCH_SPANS: usize = 512;

const BATCH_DELAY: Duration = Duration::from_secs(1);

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Longer than any response may take, because gRPC servers close a connection that pings often.
const PING_AFTER: Duration = Duration::from_secs(10);

/// How long a stopping node waits for the export of its last spans.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Export(SdkTracerProvider);

impl Export {
    /// Installs the global tracer provider. Needs a runtime.
    pub fn start(config: &Config, collector: &Collector, metrics: Metrics) -> anyhow::Result<Self> {
        let exporter = SpanExporter::builder();
        let exporter = match collector.protocol {
            Protocol::Grpc => {
                let channel = collector_channel(collector.url.clone());
                let channel = channel.context("cannot send spans to telemetry.otlp_url")?;
                exporter.with_tonic().with_channel(channel).with_timeout(RESPONSE_TIMEOUT).build()
            }
            Protocol::Http => {
                let client = outbound::client([&*collector.url], RESPONSE_TIMEOUT)
                    .context("cannot create an HTTP client for the collector of spans")?;
                let exporter = exporter.with_http().with_http_client(client).with_endpoint(&collector.url);
                exporter
                    .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
                    .with_timeout(RESPONSE_TIMEOUT)
                    .build()
            }
        };
        let exporter = exporter.context("cannot send spans to telemetry.otlp_url")?;
        let runtime = Handle::current();
        let delivery = CountingExporter {
            exporter,
            runtime,
            metrics: metrics.clone(),
            is_failing: AtomicBool::new(false),
        };
        let provider = SdkTracerProvider::builder()
            .with_sampler(RequestSampler)
            .with_resource(resource::of_node(config))
            .with_span_processor(BoundedProcessor::new(delivery, metrics))
            .build();
        global::set_tracer_provider(provider.clone());
        Ok(Self(provider))
    }

    /// Flushes the queued spans, within a timeout.
    pub async fn finish(self) {
        let finished = tokio::task::spawn_blocking(move || self.0.shutdown_with_timeout(SHUTDOWN_TIMEOUT));
        if let Ok(Err(error)) = finished.await {
            tracing::warn!(%error, "the last spans did not get to their collector");
        }
    }
}

/// Connects lazily. Pings end a connection that has died in silence, which the kernel would keep for many minutes.
pub(crate) fn collector_channel(url: String) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(url)?.connect_timeout(RESPONSE_TIMEOUT).timeout(RESPONSE_TIMEOUT);
    Ok(endpoint.http2_keep_alive_interval(PING_AFTER).keep_alive_timeout(RESPONSE_TIMEOUT).connect_lazy())
}

/// Propagates traces by W3C Trace Context.
pub(super) fn use_w3c_propagation() {
    global::set_text_map_propagator(TraceContextPropagator::new());
}

/// Keeps every server span, because only sampled requests get one. Other spans follow their parent.
#[derive(Clone, Debug)]
struct RequestSampler;

impl ShouldSample for RequestSampler {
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
        let is_sampled = parent.as_ref().is_some_and(|parent| parent.is_sampled());
        let decision = if *kind == SpanKind::Server || is_sampled {
            SamplingDecision::RecordAndSample
        } else {
            SamplingDecision::Drop
        };
        let trace_state = parent.map(|parent| parent.trace_state().clone()).unwrap_or_default();
        SamplingResult { decision, attributes: Vec::new(), trace_state }
    }
}

/// Bounds the queue. The SDK's own bound neither reports drops nor counts spans in flight.
#[derive(Debug)]
struct BoundedProcessor {
    batches: BatchSpanProcessor,
    metrics: Metrics,
}

impl BoundedProcessor {
    fn new(exporter: impl sdk::SpanExporter + 'static, metrics: Metrics) -> Self {
        let config = BatchConfigBuilder::default()
            .with_max_queue_size(MAX_QUEUED_SPANS)
            .with_max_export_batch_size(MAX_BATCH_SPANS)
            .with_scheduled_delay(BATCH_DELAY)
            .build();
        Self { batches: BatchSpanProcessor::builder(exporter).with_batch_config(config).build(), metrics }
    }
}

impl SpanProcessor for BoundedProcessor {
    fn on_start(&self, _: &mut sdk::Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if self.metrics.queued.inc() >= MAX_QUEUED_SPANS as i64 {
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

/// Sends batches to the collector, and counts the results.
#[derive(Debug)]
struct CountingExporter<E> {
    exporter: E,
    runtime: Handle,
    metrics: Metrics,
    /// Suppresses repeats of the warning.
    is_failing: AtomicBool,
}

impl<E: sdk::SpanExporter> sdk::SpanExporter for CountingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        // Connections need a runtime, and the SDK's thread has none.
        let taken =
            self.runtime.block_on(async { timeout(RESPONSE_TIMEOUT, self.exporter.export(batch)).await });
        let taken = taken.unwrap_or(Err(OTelSdkError::Timeout(RESPONSE_TIMEOUT)));
        self.metrics.queued.dec_by(spans as i64);
        match &taken {
            Ok(()) => {
                self.metrics.exported.inc_by(spans as u64);
                self.is_failing.store(false, Ordering::Relaxed);
            }
            Err(error) => {
                self.metrics.dropped(Reason::Collector, spans as u64);
                if !self.is_failing.swap(true, Ordering::Relaxed) {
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
