//! The only way out: results to stdout, notes and problems to stderr.
//!
//! A reader that closes the pipe has had enough: that is [`Closed`], which ends a command and is no failure.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::args::OutputFormat;
use crate::error::Problem;
use crate::exit;
use crate::view::View;

/// Where results go.
#[derive(Clone, Copy)]
pub(crate) struct Output {
    format: OutputFormat,
}

/// Why nothing more can be written.
pub(crate) enum Closed {
    /// The reader went away.
    ByReader,
    /// The disk is full, or the like.
    ByError(io::Error),
}

impl Output {
    pub(crate) fn new(format: OutputFormat) -> Self {
        Self { format }
    }

    /// One result, in the form that was asked for.
    pub(crate) fn show(self, view: &impl View) -> Result<(), Closed> {
        let mut stdout = io::stdout().lock();
        write_view(view, self.format, now_ms(), &mut stdout).and_then(|()| stdout.flush())?;
        for message in WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            let warning = serde_json::json!({ "warning": { "message": message } });
            let _ = writeln!(io::stderr().lock(), "{warning}");
        }
        Ok(())
    }

    /// From now on shows what the client library warns of. Once per process: later calls change nothing.
    pub(crate) fn show_warnings(self) {
        let _ = tracing::subscriber::set_global_default(Warnings(self.format));
    }

    /// Something for people that is no result.
    pub(crate) fn note(self, text: &str) {
        if self.format == OutputFormat::Text {
            // Nobody is left to be told when stderr is closed.
            let _ = writeln!(io::stderr().lock(), "{text}");
        }
    }

    /// Tells what went wrong. The answer is the exit code.
    pub(crate) fn problem(self, problem: &Problem) -> u8 {
        let text = match self.format {
            OutputFormat::Text => problem.text(),
            OutputFormat::Json => problem.json(),
        };
        let _ = writeln!(io::stderr().lock(), "{text}");
        problem.exit_code()
    }

    /// The exit code when results can no longer be written.
    pub(crate) fn closed(self, closed: Closed) -> u8 {
        match closed {
            Closed::ByReader => exit::OK,
            Closed::ByError(error) => {
                self.problem(&Problem::local(format!("cannot write the result: {error}")))
            }
        }
    }
}

/// What programs have not been told yet. They hear it after a result, because they expect nothing but the error on the stderr of a
/// command that fails.
static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Listens to what the client library logs.
struct Warnings(OutputFormat);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
            && *metadata.level() == Level::WARN
            && metadata.target().starts_with("meridian_client")
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| match self.0 {
            _ if field.name() != "message" => {}
            OutputFormat::Text => {
                let _ = writeln!(io::stderr().lock(), "warning: {value:?}");
            }
            OutputFormat::Json => {
                WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).push(format!("{value:?}"));
            }
        });
    }

    // There are no spans, as none is enabled.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

impl From<io::Error> for Closed {
    fn from(error: io::Error) -> Self {
        if error.kind() == ErrorKind::BrokenPipe { Self::ByReader } else { Self::ByError(error) }
    }
}

/// Writes a view in one of its forms.
pub(crate) fn write_view(
    view: &impl View,
    format: OutputFormat,
    now_ms: u64,
    to: &mut impl Write,
) -> io::Result<()> {
    match format {
        OutputFormat::Text => view.text(now_ms, to),
        OutputFormat::Json => {
            serde_json::to_writer(&mut *to, view)?;
            to.write_all(b"\n")
        }
    }
}

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn programs_are_told_what_the_client_warns_of() {
        tracing::subscriber::with_default(Warnings(OutputFormat::Json), || {
            tracing::warn!(target: "meridian_client::dial", version = 1, "no TLS");
            tracing::info!(target: "meridian_client::dial", "connected");
            tracing::warn!(target: "h2", "a frame");
        });
        assert_eq!(*WARNINGS.lock().unwrap(), ["no TLS"]);
    }
}
