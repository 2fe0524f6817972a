//! `meridian doctor`: diagnoses of a cluster or a host, with advice.

use std::io::{self, Write};
use std::pin::Pin;
use std::process::ExitCode;

use meridian_api::views::{Diagnoses, Diagnosis};
use meridian_client::proto::admin::Diagnosis as Message;
use meridian_client::proto::admin_v2::Unstoppable;
use meridian_client::proto::documents::SAFE_VALUE;

use super::environments;
use super::status::outlook::{Outlook, warning};
use super::status::{histories, status_error};
use crate::exit;
use crate::global::Global;
use crate::output::{Exit, Output};
use crate::text::{self, clean, now_ms};
use crate::view::{OutputFormat, View};

/// Prints the cluster's diagnoses. Exits with `UNHEALTHY` if an operator must act. Needs a tokio runtime.
pub fn doctor(global: Global) -> Pin<Box<dyn Future<Output = ExitCode> + Send>> {
    let output = Output::new(global.output);
    Box::pin(async move { output.finish(examine(&global, output).await) })
}

/// Prints local diagnoses in the same way.
pub fn diagnosed(diagnoses: Vec<Message>, format: OutputFormat) -> ExitCode {
    let output = Output::new(format);
    output.finish(show(diagnoses.into(), output))
}

async fn examine(global: &Global, output: Output) -> Result<(), Exit> {
    let client = global.connect().await?.client()?;
    let status = histories::cluster_status(&client).await.map_err(status_error)?;
    let has_members = !status.nodes.is_empty();
    let mut diagnoses = Diagnoses::from(status.diagnoses);
    if !has_members {
        return show(diagnoses, output);
    }
    let (old_state_version, described) =
        tokio::join!(environments::old_state_version(&client), client.describe_cluster_with_flags());
    match described {
        Ok(mut described) => {
            described.unstoppable.take().and_then(unstoppable).into_iter().for_each(|it| diagnoses.add(it));
            Outlook::from(described).diagnoses(now_ms()).into_iter().for_each(|it| diagnoses.add(it))
        }
        Err(error) => {
            let seen = format!("edges and credentials are not checked: {error}");
            diagnoses.add(warning("edges", seen, "repeat the command".to_owned(), ""));
        }
    }
    if let Some(version) = old_state_version {
        diagnoses.add(unfinished_upgrade(version));
    }
    show(diagnoses, output)
}

fn unstoppable(counted: Unstoppable) -> Option<Message> {
    let Unstoppable {
        flag_count, environment_count, most_in, unchecked_environment_count: unchecked, ..
    } = counted;
    let flags = text::counted(flag_count as usize, "flag");
    let environments = text::counted(environment_count as usize, "environment");
    let rest = if unchecked > 0 {
        format!("; {unchecked} more environments are not checked")
    } else {
        String::new()
    };
    let seen = format!("{flags} in {environments} cannot be stopped without a value{rest}");
    let advice = format!("declare a {SAFE_VALUE} in each flag that `meridian flag list {most_in}` marks");
    (flag_count > 0).then(|| warning("stops", seen, advice, "stop.md#the-safe-value"))
}

fn unfinished_upgrade(state_version: u32) -> Message {
    let seen = format!("the cluster is at state version {state_version}, so the newest features are off");
    let advice = "when all nodes and edges are upgraded, run `meridian upgrade finish`".to_owned();
    warning("upgrade", seen, advice, "upgrading.md#state-version")
}

fn show(diagnoses: Diagnoses, output: Output) -> Result<(), Exit> {
    output.show(&diagnoses)?;
    if diagnoses.need_a_human > 0 { Err(Exit::Code(exit::UNHEALTHY)) } else { Ok(()) }
}

impl View for Diagnoses {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        for Diagnosis { subject, severity, seen, advice, runbook, .. } in &self.diagnoses {
            let mark = if *severity == "needs_human" { "NEEDS A HUMAN" } else { severity };
            writeln!(to, "{mark:<13}  {}: {}", clean(subject), clean(seen))?;
            if !advice.is_empty() {
                writeln!(to, "{:<13}  do: {}", "", clean(advice))?;
            }
            if !runbook.is_empty() {
                writeln!(to, "{:<13}  see: meridian help {}", "", clean(runbook))?;
            }
        }
        let ok = self.diagnoses.len() - self.need_a_human - self.warnings;
        writeln!(to, "needs a human: {}, warnings: {}, ok: {ok}", self.need_a_human, self.warnings)
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin::diagnosis::Severity;

    use super::*;
    use crate::view::golden::check;

    fn message(severity: Severity, subject: &str, seen: &str, advice: &str, runbook: &str) -> Message {
        let [subject, seen, advice, runbook] = [subject, seen, advice, runbook].map(str::to_owned);
        Message { subject, severity: severity.into(), seen, advice, runbook, nodes: Vec::new() }
    }

    #[test]
    fn doctor_prints_advice_below_finding() {
        let found = vec![
            message(Severity::NeedsHuman, "disk", "node 2: 1 MB free", "make room", "doctor.md#disk"),
            message(Severity::Warning, "votes", "2 voters", "promote one", ""),
            message(Severity::Ok, "leader", "node 1 leads in term 3", "", ""),
        ];
        check(
            &Diagnoses::from(found),
            "NEEDS A HUMAN  disk: node 2: 1 MB free\n\
             \x20              do: make room\n\
             \x20              see: meridian help doctor.md#disk\n\
             warning        votes: 2 voters\n\
             \x20              do: promote one\n\
             ok             leader: node 1 leads in term 3\n\
             needs a human: 1, warnings: 1, ok: 1\n",
            r#"{"need_a_human":1,"warnings":1,"diagnoses":[{"subject":"disk","severity":"needs_human","seen":"node 2: 1 MB free","advice":"make room","runbook":"doctor.md#disk"},{"subject":"votes","severity":"warning","seen":"2 voters","advice":"promote one","runbook":""},{"subject":"leader","severity":"ok","seen":"node 1 leads in term 3","advice":"","runbook":""}]}"#,
        );
    }
}
