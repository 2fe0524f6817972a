//! The event trace of a run. Two traces of one seed differ only if the run is not deterministic.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use meridian_chaos::recording::Event;
use sha2::{Digest as _, Sha256};

/// A digest of all lines, and optionally a file with them.
pub(crate) struct Trace {
    digest: Sha256,
    file: Option<BufWriter<File>>,
}

impl Trace {
    pub(crate) fn new(file: Option<&Path>) -> io::Result<Self> {
        Ok(Self { digest: Sha256::new(), file: file.map(File::create).transpose()?.map(BufWriter::new) })
    }

    pub(crate) fn event(&mut self, event: &Event) {
        let line = serde_json::to_string(event).expect("events are plain data");
        self.line(&line);
    }

    pub(crate) fn note(&mut self, at: Duration, what: &str) {
        self.line(&format!("{:.3} s: {what}", at.as_secs_f64()));
    }

    pub(crate) fn digest(&self) -> String {
        hex::encode(&self.digest.clone().finalize()[..12])
    }

    fn line(&mut self, line: &str) {
        self.digest.update(line);
        self.digest.update("\n");
        if let Some(file) = &mut self.file {
            writeln!(file, "{line}").expect("the trace can be written");
        }
    }
}

/// The first difference of two traces.
#[derive(Debug)]
pub(crate) struct Divergence {
    /// From 1 on.
    line: usize,
    /// The last line that both have.
    common: Option<String>,
    /// The differing lines. `None` where a trace ends.
    apart: [Option<String>; 2],
}

impl Divergence {
    /// `None` for equal traces.
    pub(crate) fn of(traces: [&Path; 2]) -> io::Result<Option<Self>> {
        let [one, other] = traces.map(|trace| File::open(trace).map(|file| BufReader::new(file).lines()));
        let (mut one, mut other) = (one?, other?);
        let (mut line, mut common) = (1, None);
        loop {
            match [one.next().transpose()?, other.next().transpose()?] {
                [None, None] => return Ok(None),
                [one, other] if one == other => (line, common) = (line + 1, one),
                apart => return Ok(Some(Self { line, common, apart })),
            }
        }
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or = |line: &Option<String>, none: &str| line.clone().unwrap_or_else(|| none.to_owned());
        let [one, other] = self.apart.each_ref().map(|line| or(line, "its end"));
        write!(f, "they part in line {}\n  after  {}\n", self.line, or(&self.common, "nothing"))?;
        write!(f, "  first  {one}\n  later  {other}")
    }
}
