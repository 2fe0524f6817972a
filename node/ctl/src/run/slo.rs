//! What was promised, and how it is kept.

use meridian_client::Client;

use super::End;
use crate::args::{Slo, SloCommand};
use crate::output::Output;
use crate::view::{Rules, ServiceLevels};

pub(crate) async fn slo(client: &Client, slo: Slo, output: Output) -> Result<(), End> {
    let told = client.service_levels().await?;
    match slo.command {
        None => output.show(&ServiceLevels::new(told, slo.projects))?,
        Some(SloCommand::Rules { runbooks }) => output.show(&Rules::new(&told.objectives, &runbooks))?,
    }
    Ok(())
}
