//! Crashes nodes before and after each operation of their disks, in each role.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use clap::ValueEnum as _;

use self::scenes::Scene;
use crate::run::Run;
use crate::{disk, soak};

pub(crate) mod points;
pub(crate) mod scenes;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// The number of seeds for each scene
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,

    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u64,

    /// Run each seed this often, and require identical traces
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    times: u64,
}

/// Whether all scenes reached all their points and kept all promises.
pub(crate) fn run(args: &Args) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let scenes = Scene::value_variants();
    let seeds = args.first..args.first + args.seeds;
    let runs = seeds.flat_map(|seed| {
        scenes.iter().map(move |scene| Run { seed, scene: Some(*scene), writes: false, liveness: false })
    });
    let runs: Vec<Run> = runs.collect();
    let failed = AtomicUsize::new(0);
    soak::in_parallel(&runs, |run| {
        match soak::passed_output(&program, *run, args.times)? {
            Some(output) => print!("{output}"),
            None => {
                failed.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    })?;
    let failed = failed.into_inner();
    let points: usize = scenes.iter().map(|scene| points::of(*scene).len()).sum();
    println!("{} of {} runs passed; the scenes have {points} crash points", runs.len() - failed, runs.len());
    Ok(failed == 0)
}

/// Prints the points of a scene that has ended. Returns whether a node has crashed at each.
pub(crate) fn report(scene: Scene) -> bool {
    let missed = disk::armed();
    let mut points = points::of(scene);
    points.sort();
    for same in points.chunk_by(|one, other| (one.subject, one.operation) == (other.subject, other.operation))
    {
        let sides = same.chunk_by(|one, other| one.role == other.role);
        let hit = sides.filter(|sides| !sides.iter().any(|point| missed.contains(point)));
        let roles: Vec<_> = hit.map(|sides| sides[0].role).collect();
        println!("  crashed before and after {:?} of {:?} as {roles:?}", same[0].operation, same[0].subject);
    }
    for point in &missed {
        println!("NEVER crashed {point}");
    }
    missed.is_empty()
}
