//! Runs many seeds. Each gets its own process, so that a failing seed also fails alone.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;

use crate::run::Run;
use crate::trace::Divergence;

const REGRESSION_SEEDS: &str = include_str!("../seeds.txt");
const LIVENESS_REGRESSION_SEEDS: &str = include_str!("../liveness-seeds.txt");

/// Seeds between two progress lines.
const PROGRESS_EVERY: usize = 100;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// The number of seeds, in addition to the regression seeds
    #[arg(long, default_value_t = 200)]
    seeds: u64,

    /// The first seed. Default: derived from the current time
    #[arg(long)]
    first: Option<u64>,

    /// Run each seed this often, and require identical traces
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    times: u64,

    /// Run the model test of writes instead of faults
    #[arg(long)]
    writes: bool,

    /// Run the test of liveness, whose faults last
    #[arg(long, conflicts_with = "writes")]
    liveness: bool,
}

/// Whether all runs passed. Prints the command that repeats each failure.
pub(crate) fn run(args: &Args) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let first = match args.first {
        Some(first) => first,
        None => SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1_000,
    };
    let regressions = if args.liveness { LIVENESS_REGRESSION_SEEDS } else { REGRESSION_SEEDS };
    let kept = regressions
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .filter(|word| *word != "#" && !args.writes);
    let kept =
        kept.map(str::parse).collect::<Result<Vec<u64>, _>>().context("a regression seed is no number")?;
    let seeds: Vec<u64> = kept.into_iter().chain(first..first + args.seeds).collect();
    let (failed, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
    in_parallel(&seeds, |seed| {
        let run = Run { seed: *seed, scene: None, writes: args.writes, liveness: args.liveness };
        if passed_output(&program, run, args.times)?.is_none() {
            failed.fetch_add(1, Ordering::Relaxed);
        }
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        if done.is_multiple_of(PROGRESS_EVERY) {
            eprintln!("{done} of {} seeds", seeds.len());
        }
        Ok(())
    })?;
    let failed = failed.into_inner();
    println!(
        "{} of {} seeds kept all promises, {first} the first of them",
        seeds.len() - failed,
        seeds.len()
    );
    Ok(failed == 0)
}

/// The command that performs a run in its own process.
pub(crate) fn command(program: &Path, run: Run) -> Command {
    let mut command = Command::new(program);
    command.arg("run").args(run.to_string().split(' ')).stdin(Stdio::null());
    command
}

/// The output of a run that passes each time. Otherwise prints the failure, and the command that repeats it.
pub(crate) fn passed_output(program: &Path, run: Run, times: u64) -> anyhow::Result<Option<String>> {
    // It names this program, because another build can give the seed another run.
    let repeat = format!("repeat it: {} run {run}", program.display());
    let mut first = None;
    let traces = tempfile::Builder::new().prefix("meridian-sim-traces-").tempdir()?;
    let [first_trace, trace] = ["first", "later"].map(|name| traces.path().join(name));
    for _ in 0..times {
        let mut run = command(program, run);
        if times > 1 {
            run.arg("--trace").arg(if first.is_none() { &first_trace } else { &trace });
        }
        let Output { status, stdout, stderr } = run.output().context("cannot start a run")?;
        let output = String::from_utf8_lossy(&stdout).into_owned();
        let first = first.get_or_insert_with(|| output.clone());
        if *first != output {
            print!("BROKEN one seed, two runs:\n{first}{output}");
            if let Some(divergence) = Divergence::of([&first_trace, &trace])? {
                println!("{divergence}\nboth traces are in {}", traces.keep().display());
            }
            println!("{repeat}");
            return Ok(None);
        }
        if !status.success() {
            println!("{output}{}{repeat}", String::from_utf8_lossy(&stderr));
            return Ok(None);
        }
    }
    Ok(first)
}

/// Processes the pieces with one thread per CPU. Returns the first error.
pub(crate) fn in_parallel<T: Sync>(
    pieces: &[T],
    work: impl Fn(&T) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let worker = || {
            while let Some(piece) = pieces.get(next.fetch_add(1, Ordering::Relaxed)) {
                work(piece)?;
            }
            anyhow::Ok(())
        };
        let workers = thread::available_parallelism().map_or(1, usize::from);
        let running: Vec<_> = (0..workers).map(|_| scope.spawn(worker)).collect();
        running.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })
}
