//! The scenarios that are compiled in, and the commands `list` and `copy`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Serialize;

use crate::output::{Output, note};
use crate::scenario::Scenario;
use crate::usage::UsageError;

pub(crate) struct Shipped {
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
    /// The path and the text of each file that the scenario names.
    files: &'static [(&'static str, &'static str)],
}

macro_rules! shipped {
    ($name:literal $(, $file:literal)*) => {
        Shipped {
            name: $name,
            text: include_str!(concat!("../scenarios/", $name, ".toml")),
            files: &[$(($file, include_str!(concat!("../scenarios/", $file)))),*],
        }
    };
}

/// The scenarios that users need, the most useful first.
const FOR_USERS: &[Shipped] = &[
    shipped!("kill-switch", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("region-loss"),
    shipped!("random", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("ci"),
];

/// The scenarios that test Meridian itself.
const OTHERS: &[Shipped] = &[
    shipped!(
        "agent",
        "sdks/application.py",
        "sdks/behind-agent.sh",
        "sdks/flags.flagd.json",
        "sdks/gates.statsig.json",
        "sdks/precheck.sh",
        "sdks/requirements.txt"
    ),
    shipped!("common-mode"),
    shipped!("crash-loop"),
    shipped!("expired-certificates"),
    shipped!("failover-default"),
    shipped!("failover-lan"),
    shipped!("failover-wan"),
    shipped!("full"),
    shipped!("full-disks"),
    shipped!("leaders"),
    shipped!("one-way"),
    shipped!("outage", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("outage-far"),
    shipped!("outage-short", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("overlap"),
    shipped!("power-loss"),
    shipped!("production", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("ramp", "sdks/application.py", "sdks/precheck.sh", "sdks/ramp.py", "sdks/requirements.txt"),
    shipped!("rolling-restart"),
    shipped!("rollouts"),
    shipped!(
        "sdks",
        "sdks/application.py",
        "sdks/flags.flagd.json",
        "sdks/gates.statsig.json",
        "sdks/precheck.sh",
        "sdks/requirements.txt"
    ),
    shipped!("smoke"),
    shipped!(
        "spikes",
        "sdks/precheck.sh",
        "sdks/requirements.txt",
        "sdks/spike_clients.py",
        "sdks/spike_sources.py",
        "sdks/spikes.py",
        "sdks/stop.py",
        "sdks/stop_client.py"
    ),
    shipped!(
        "spikes-defaults",
        "sdks/precheck.sh",
        "sdks/requirements.txt",
        "sdks/spike_clients.py",
        "sdks/spike_sources.py",
        "sdks/spikes.py",
        "sdks/stop.py",
        "sdks/stop_client.py"
    ),
    shipped!("stop", "sdks/precheck.sh", "sdks/requirements.txt", "sdks/stop.py", "sdks/stop_client.py"),
    shipped!("upgrade"),
    shipped!("upgrade-stops", "sdks/outage.py", "sdks/precheck.sh", "sdks/requirements.txt"),
    shipped!("watches"),
];

const NAMES_PER_LINE: usize = 4;

/// List the scenarios that this program brings
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct ListArgs {
    /// Format of the result
    #[arg(long, value_enum, default_value_t)]
    output: Output,
}

/// Write a scenario and its files into a directory, as the start of your own
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct CopyArgs {
    /// A name from `meridian-chaos list`
    #[arg(value_name = "NAME")]
    scenario: String,

    /// Where the files go; none is overwritten
    #[arg(value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

#[derive(Serialize)]
struct Row {
    name: &'static str,
    round_s: u64,
    about: String,
}

pub fn list(args: &ListArgs) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for &Shipped { name, text, .. } in all() {
        let Scenario { round_s, about, .. } = Scenario::parse(text)?;
        rows.push(Row { name, round_s, about });
    }
    let (for_users, others) = rows.split_at(FOR_USERS.len());
    let mut lines: Vec<_> =
        for_users.iter().map(|Row { name, about, .. }| format!("{name:<13}{about}")).collect();
    lines.push("\nThese test Meridian itself, and `--output json` describes them:".to_owned());
    for line in others.chunks(NAMES_PER_LINE) {
        let names: String = line.iter().map(|row| format!("  {:<20}", row.name)).collect();
        lines.push(names.trim_end().to_owned());
    }
    args.output.print(&rows, &lines.join("\n"))
}

pub fn copy(args: &CopyArgs) -> anyhow::Result<()> {
    let file = Shipped::named(&args.scenario)?.write(&args.dir)?;
    note(&format!("wrote {0}; run it with `sudo meridian-chaos run --scenario {0}`", file.display()));
    Ok(())
}

fn all() -> impl Iterator<Item = &'static Shipped> {
    FOR_USERS.iter().chain(OTHERS)
}

impl Shipped {
    pub(crate) fn named(name: &str) -> Result<&'static Self, UsageError> {
        all().find(|shipped| shipped.name == name).ok_or_else(|| {
            let names: Vec<&str> = all().map(|shipped| shipped.name).collect();
            UsageError(format!(
                "there is no scenario {name:?}: name a file that ends in .toml, or one of {}",
                names.join(", ")
            ))
        })
    }

    /// Writes all files or, if one exists, none. Returns the path of the scenario's own.
    pub(crate) fn write(&self, dir: &Path) -> anyhow::Result<PathBuf> {
        let own = dir.join(format!("{}.toml", self.name));
        let others = self.files.iter().map(|(path, text)| (dir.join(path), *text));
        // Scenarios share files, so an equal one is not in the way.
        let others =
            others.filter(|(path, text)| fs::read(path).ok().is_none_or(|found| found != text.as_bytes()));
        let files: Vec<_> = others.chain([(own.clone(), self.text)]).collect();
        if let Some((path, _)) = files.iter().find(|(path, _)| path.exists()) {
            return Err(UsageError(format!("{} exists: name another directory", path.display())).into());
        }
        for (path, text) in files {
            let written =
                fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| fs::write(&path, text));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(own)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn count_files(dir: &Path) -> usize {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| if path.is_dir() { count_files(&path) } else { 1 }).sum()
    }

    #[test]
    fn every_file_of_the_directory_is_shipped_and_valid() {
        let dir = tempfile::tempdir().unwrap();
        for shipped in all() {
            Scenario::load(shipped.write(dir.path()).unwrap().to_str().unwrap()).unwrap();
        }
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
        assert_eq!(
            count_files(dir.path()),
            count_files(&source),
            "add the new file to its scenario in this file"
        );
    }
}
