//! Sends the log of a node, an edge or an agent to stderr through a queue, so that a reader that hangs holds nothing back.

use std::{fmt, io};

use meridian_api::output_queue::STDERR;
use meridian_serve::config::Log;
use meridian_serve::observability::telemetry;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

/// Waits briefly for the last lines when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Flush;

/// Starts logging. Once per process.
pub fn start(log: &Log) -> io::Result<Flush> {
    STDERR.start(|lines| {
        tracing::warn!(lines, "log lines were dropped, because stderr was not read in time")
    })?;
    telemetry::start(log, || Queued);
    let log_panic = std::panic::take_hook();
    // A panic may abort the process.
    std::panic::set_hook(Box::new(move |panic| {
        log_panic(panic);
        STDERR.flush();
    }));
    Ok(Flush)
}

impl Drop for Flush {
    fn drop(&mut self) {
        STDERR.flush();
    }
}

/// The logger writes each line in one call.
struct Queued;

impl io::Write for Queued {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // The logger would report an error on stderr itself, without the queue.
        let _ = STDERR.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct DroppedLines;

impl Collector for DroppedLines {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Log lines that were dropped because stderr was not read in time";
        let metric =
            encoder.encode_descriptor("meridian_log_lines_dropped", help, None, MetricType::Counter)?;
        ConstCounter::new(STDERR.dropped()).encode(metric)
    }
}
