//! How a cluster, or a machine, is, and what to do about it.

use std::pin::Pin;
use std::process::ExitCode;

use meridian_client::proto::admin::{ClusterStatusResponse, Diagnosis};

use super::cluster::not_even_status;
use crate::args::{Global, OutputFormat};
use crate::error::Problem;
use crate::exit;
use crate::output::Output;
use crate::view::Diagnoses;

/// Asks whichever node answers how all of them are, and shows it. Needs a tokio runtime with time and I/O. The answer is
/// one of [`crate::exit`]: `UNHEALTHY` if something needs a human.
pub fn doctor(global: Global) -> Pin<Box<dyn Future<Output = ExitCode> + Send>> {
    Box::pin(examined(global))
}

async fn examined(global: Global) -> ExitCode {
    match ask(&global).await {
        Ok(status) => show(&Diagnoses::from(status), global.output),
        Err(problem) => Output::new(global.output).problem(&problem).into(),
    }
}

/// Shows what was found otherwise, in the same way.
pub fn diagnosed(diagnoses: Vec<Diagnosis>, format: OutputFormat) -> ExitCode {
    show(&Diagnoses::from(diagnoses), format)
}

async fn ask(global: &Global) -> Result<ClusterStatusResponse, Problem> {
    let client = global.client()?;
    client.cluster_status().await.map_err(not_even_status)
}

fn show(diagnoses: &Diagnoses, format: OutputFormat) -> ExitCode {
    let output = Output::new(format);
    let code = match output.show(diagnoses) {
        Ok(()) if diagnoses.need_a_human() => exit::UNHEALTHY,
        Ok(()) => exit::OK,
        Err(closed) => output.closed(closed),
    };
    code.into()
}
