//! Finds the daemon under test, and asks it for its version and its opinion of a scenario's settings.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::cluster::config::Founder;
use crate::fault::Builds;
use crate::scenario::Scenario;
use crate::tool;
use crate::usage::UsageError;

const NAME: &str = "meridian";
const OF_CHECKOUT: &str = "target/release/meridian";

/// A broken build may hang.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The daemon's exit code for a wrong configuration.
const WRONG_CONFIGURATION: i32 = 2;

pub(crate) fn builds(binary: Option<&Path>, previous: Option<&Path>) -> anyhow::Result<Builds> {
    let find = |flag: &str, path: &Path| {
        let file = path.canonicalize().ok().filter(|file| file.is_file());
        file.with_context(|| format!("no daemon at {}: give {flag} the path of `{NAME}`", path.display()))
    };
    let tested = find("--binary", &binary.map_or_else(default, |binary| Ok(binary.to_owned()))?)?;
    let Some(previous) = previous else { return Ok(Builds { tested, previous: None }) };
    let previous = find("--previous", previous)?;
    let bytes = |path: &Path| std::fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    ensure!(bytes(&tested)? != bytes(&previous)?, "--previous names the build that is under test");
    Ok(Builds { tested, previous: Some(previous) })
}

fn default() -> anyhow::Result<PathBuf> {
    let beside = std::env::current_exe().ok().map(|program| program.with_file_name(NAME));
    let mut places = [PathBuf::from(OF_CHECKOUT)].into_iter().chain(beside).chain(tool::on_path(NAME));
    places.find(|place| place.is_file()).with_context(|| {
        format!("the daemon `{NAME}` is neither beside this program nor on PATH: install it, or name it with --binary")
    })
}

/// Returns the release of a daemon, and the commit that it is built from.
pub(crate) async fn version(binary: &Path) -> String {
    let mut command = tool::without_own_variables(binary);
    command.arg("--version");
    match tool::output(command, TIMEOUT).await {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).lines().take(2).collect::<Vec<_>>().join(", ")
        }
        _ => format!("{}, which tells no version", binary.display()),
    }
}

/// Fails with the daemon's words if it refuses the scenario's settings. Leaves a broken daemon to the run.
pub(crate) async fn check_settings(binary: &Path, scenario: &Scenario) -> anyhow::Result<()> {
    if scenario.settings.is_empty() && scenario.profile.is_none() {
        return Ok(());
    }
    let dir = tempfile::tempdir().context("cannot make a temporary directory")?;
    let ip = Ipv4Addr::LOCALHOST;
    let founder = [Founder { id: 1, region: "any".to_owned(), ip, host: ip.to_string() }];
    let config =
        |profile| "insecure = true\n".to_owned() + &founder[0].config(&founder, dir.path(), "any", profile);
    // The daemon names the file in its message.
    let file = format!("./{}.toml", scenario.name);
    let check = async |config: &str| -> anyhow::Result<Output> {
        std::fs::write(dir.path().join(&file), config)?;
        let mut command = tool::without_own_variables(binary);
        command.arg("check-config").arg(&file).current_dir(dir.path());
        tool::output(command, TIMEOUT).await
    };
    if let Ok(output) = check(&scenario.settings.apply(&config(scenario.profile.as_deref()))?).await
        && output.status.code() == Some(WRONG_CONFIGURATION)
        && check(&config(None)).await.is_ok_and(|plain| plain.status.success())
    {
        let said = String::from_utf8_lossy(&output.stderr);
        let refusal = format!("{} refuses the settings of the scenario:\n{}", binary.display(), said.trim());
        return Err(UsageError(refusal).into());
    }
    Ok(())
}
