//! Writes results to stdout, and notes and errors to stderr.

use std::convert::Infallible;
use std::fmt;
use std::io::ErrorKind;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use meridian_api::output_queue::{STDERR, STDOUT};
use meridian_client::{Error, StaleAlarm};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::error::CommandError;
use crate::exit;
use crate::text::{clean, now_ms};
use crate::view::{OutputFormat, View, write_view};

/// Ends a command early.
pub(crate) enum Exit {
    Error(CommandError),
    /// The command prints nothing more and exits with this code.
    Code(u8),
}

impl<E: Into<CommandError>> From<E> for Exit {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

/// Prints a failed call as the commands do, and returns the exit code.
pub fn tell(error: Error, format: OutputFormat) -> ExitCode {
    Output::new(format).error(&error.into()).into()
}

/// Like [`tell`], for a failure on this machine.
pub fn tell_failure(message: &str, format: OutputFormat) -> ExitCode {
    Output::new(format).error(&CommandError::local(message)).into()
}

/// Prints a warning as the commands do.
pub fn warn(message: &str, format: OutputFormat) {
    Output::new(format).warn(message);
}

#[derive(Clone, Copy)]
pub(crate) struct Output {
    format: OutputFormat,
}

impl Output {
    pub(crate) fn new(format: OutputFormat) -> Self {
        Self { format }
    }

    pub(crate) fn is_text(self) -> bool {
        self.format == OutputFormat::Text
    }

    /// Prints one result. A closed pipe ends the command with success, as in `meridian get … | head`.
    pub(crate) fn show(self, view: &impl View) -> Result<(), Exit> {
        let mut text = Vec::new();
        let written = write_view(view, self.format, now_ms(), &mut text).and_then(|()| STDOUT.write(&text));
        written.map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => Exit::Code(exit::OK),
            _ => CommandError::local(format!("cannot write the result: {error}")).into(),
        })?;
        print_held_warnings();
        Ok(())
    }

    /// Says when a reader has no fresh node, and when it has one again. Cancel safe.
    pub(crate) async fn tell_staleness(self, alarm: &mut StaleAlarm) -> Infallible {
        loop {
            match alarm.changed().await {
                // The library's warning must not wait for a result, because none comes from a stale node.
                Some(_) => print_held_warnings(),
                None => self.note("the node is fresh again"),
            }
        }
    }

    /// Prints the text of a change at once. Its JSON comes after the wait, in one line with the result.
    pub(crate) fn show_before_wait(self, change: &impl View) {
        if self.is_text() {
            // The wait decides the exit code, even if stdout is closed.
            let _ = self.show(change);
        }
    }

    /// Starts to print the warnings of the client library. Only the first call in a process has an effect.
    pub(crate) fn show_warnings(self) {
        let _ = tracing::subscriber::set_global_default(Warnings(self.format));
    }

    /// Prints a remark on stderr, in text mode only.
    pub(crate) fn note(self, text: &str) {
        if self.is_text() {
            print_on_stderr(text);
        }
    }

    /// Tells a person on stderr what to do for the command to go on, also as JSON.
    pub(crate) fn ask(self, text: &str, json: &serde_json::Value) {
        let text = if self.is_text() { text.to_owned() } else { json.to_string() };
        print_on_stderr(&text);
    }

    /// Prints a warning on stderr at once, also as JSON.
    pub(crate) fn warn(self, message: &str) {
        print_on_stderr(&self.warning(message));
    }

    fn warning(self, message: &str) -> String {
        match self.format {
            OutputFormat::Text => format!("warning: {}", clean(message)),
            OutputFormat::Json => serde_json::json!({ "warning": { "message": message } }).to_string(),
        }
    }

    /// From now on, a reader of the output that hangs loses lines instead of stopping the command.
    pub(crate) fn never_block(self) -> Result<(), CommandError> {
        let report = move |name: &'static str| {
            move |count| {
                let warning =
                    self.warning(&format!("{count} lines were dropped, because {name} was not read in time"));
                let _ = STDERR.push(format!("{warning}\n").as_bytes());
            }
        };
        let started = STDOUT.start(report("stdout")).and_then(|()| STDERR.start(report("stderr")));
        started.map_err(|error| CommandError::local(format!("cannot start a thread: {error}")))
    }

    /// Prints an error and returns its exit code.
    pub(crate) fn error(self, error: &CommandError) -> u8 {
        let text = match self.format {
            OutputFormat::Text => error.text(),
            OutputFormat::Json => error.json(),
        };
        print_on_stderr(&text);
        error.exit_code()
    }

    /// Prints the error of a command, if any, and returns its exit code.
    pub(crate) fn finish(self, result: Result<(), Exit>) -> ExitCode {
        ExitCode::from(match result {
            Ok(()) => exit::OK,
            Err(Exit::Error(error)) => self.error(&error),
            Err(Exit::Code(code)) => code,
        })
    }
}

fn print_on_stderr(text: &str) {
    // A closed stderr cannot be reported anywhere.
    let _ = STDERR.write(format!("{text}\n").as_bytes());
}

/// Warnings held back in JSON mode until a result is printed, because scripts expect only the error on the
/// stderr of a failed command.
static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn print_held_warnings() {
    for message in WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
        Output::new(OutputFormat::Json).warn(&message);
    }
}

/// Collects the warnings of the client library.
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
            OutputFormat::Text => Output::new(self.0).warn(&format!("{value:?}")),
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn json_output_collects_client_warnings() {
        tracing::subscriber::with_default(Warnings(OutputFormat::Json), || {
            tracing::warn!(target: "meridian_client::dial", version = 1, "no TLS");
            tracing::info!(target: "meridian_client::dial", "connected");
            tracing::warn!(target: "h2", "a frame");
        });
        assert_eq!(*WARNINGS.lock().unwrap(), ["no TLS"]);
    }
}
