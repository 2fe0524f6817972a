//! `meridian recover`: rebuilds a cluster that lost its quorum from the survivor with the longest log.
//!
//! Works offline on the data of stopped nodes, and changes nothing without the confirmation phrase.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use meridian_proto::text::read_file;
use meridian_replication::offline::recovery::{Inspection, Recovered, Stopped, Verdict, judge, retired_by};

use super::continuation::Floor;

mod changes;
mod text;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Recover {
    #[command(subcommand)]
    read: Option<RecoverCommand>,

    /// Data directory of the stopped node to recover from
    #[arg(long, value_name = "DIR", required = true)]
    data_dir: Option<PathBuf>,

    /// Output of `meridian recover inspect --output json` for another survivor; repeat for each
    #[arg(long, value_name = "FILE")]
    survivor: Vec<PathBuf>,

    /// The confirmation phrase, for use without a terminal
    #[arg(long, value_name = "PHRASE")]
    confirm: Option<String>,

    #[command(flatten)]
    floor: Floor,
}

#[derive(Debug, Subcommand)]
enum RecoverCommand {
    /// Show a stopped node's members, log position and latest changes
    #[command(after_help = "Example:\n  \
        meridian recover inspect --data-dir /var/lib/meridian --output json > node-2.json")]
    Inspect {
        /// Data directory of the stopped node
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// List the changes of a retired node that the recovered cluster may be missing
    ///
    /// Prints audit records, oldest first. For a node that has not met the recovered one, it prints all of them.
    #[command(after_help = "Example:\n  \
        meridian recover changes --data-dir /var/lib/meridian")]
    Changes {
        /// Data directory of the stopped node
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
}

/// Returns the text to print. Must be called outside an async runtime.
pub fn run(command: Recover, as_json: bool) -> anyhow::Result<String> {
    if let Some(RecoverCommand::Changes { data_dir }) = &command.read {
        return changes::list(&Stopped::open(data_dir)?, as_json);
    }
    if let Some(RecoverCommand::Inspect { data_dir }) = command.read {
        let stopped = open(&data_dir)?;
        return Ok(if as_json {
            serde_json::to_string(stopped.inspection()).expect("numbers and texts have a JSON form")
        } else {
            text::inspection(stopped.inspection())
        });
    }
    let stopped = open(&command.data_dir.unwrap_or_default())?;
    let survivors = command.survivor.iter().map(|path| read(path)).collect::<Result<Vec<_>, _>>()?;
    let verdict = judge(stopped.inspection(), &survivors)?;
    let warning = text::warning(stopped.inspection(), &verdict);
    confirm(&verdict, &warning, command.confirm.as_deref())?;
    let Recovered { node_id, at, continuation } = stopped.recover(&verdict, command.floor.min_version)?;
    Ok(if as_json {
        serde_json::json!({
            "node_id": node_id, "term": at.term, "index": at.index, "continuation": continuation,
        })
        .to_string()
    } else {
        text::recovered(&verdict, continuation)
    })
}

/// Warns on stderr, because older builds refuse an inspection with a further field.
fn open(data_dir: &Path) -> anyhow::Result<Stopped> {
    let stopped = Stopped::open(data_dir)?;
    if let Some(recovered_id) = retired_by(data_dir) {
        let _ = writeln!(
            io::stderr(),
            "warning: this node is retired, because the cluster was recovered from node {recovered_id}. It is \
             missing all later changes and kill switches, so recover from it only if that cluster is lost"
        );
    }
    Ok(stopped)
}

fn read(path: &Path) -> anyhow::Result<Inspection> {
    let read = read_file(path).map_err(anyhow::Error::from);
    read.and_then(|text| Ok(serde_json::from_str(&text)?)).with_context(|| {
        format!(
            "{} is not an inspection: make it with `meridian recover inspect --output json`",
            path.display()
        )
    })
}

fn confirm(verdict: &Verdict, warning: &str, confirmed: Option<&str>) -> anyhow::Result<()> {
    let phrase = verdict.phrase();
    // A closed stderr is harmless, because the phrase is still required.
    let _ = writeln!(io::stderr(), "{warning}");
    let typed = match confirmed {
        Some(typed) => typed.to_owned(),
        None if !io::stdin().is_terminal() => {
            bail!("nothing was changed: stdin is not a terminal. pass --confirm \"{phrase}\" to agree");
        }
        None => {
            let _ = write!(io::stderr(), "To agree, type: {phrase}\n> ");
            let mut typed = String::new();
            io::stdin()
                .lock()
                .read_line(&mut typed)
                .context("nothing was changed: cannot read the answer")?;
            typed
        }
    };
    ensure!(typed.trim() == phrase, "nothing was changed: {:?} is not {phrase:?}", typed.trim());
    Ok(())
}
