//! Generates fleets and faults against the real counters and the real survey, on a clock that the test moves.
//!
//! The test knows what each client holds. It fails on a false "all", and on a doubt that outlasts the faults.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::sync::atomic::Ordering::Relaxed;

use meridian_serve::adoption::MISSING_MS;

use super::ended_keys::LOST_KEYS_MS;

mod bugs;
mod faults;
mod fleet;
mod judge;
mod keys;

use bugs::Bug;
use fleet::{CutOff, NODES, World};
use judge::Breach;
use keys::INVENTED_KEY;

/// The number of seeds, and the first one.
const SEEDS: &str = "COUNT_SEEDS";
const FIRST_SEED: &str = "CI_SEED";

/// The count must be complete this long after the last fault.
const CALM_S: u64 = 8;

/// The last fault of a run outlasts what a registry knows of an ended stream.
const LONG_S: u64 = MISSING_MS / 1_000 + 240;

/// Returns the number of counts that said "all".
fn run(seed: u64, bug: Option<Bug>) -> Result<usize, Breach> {
    let mut world = World::new(seed, bug);
    let (count, _) = world.count();
    if !count.is_certain() {
        return Err(world.breach(Breach::NeedlessDoubt, &count, None));
    }
    let has_stranger = world.random.u8(..4) == 0;
    world.unwanted.extend(has_stranger.then_some(INVENTED_KEY));
    let mut complete = 0;
    for _ in 0..3 {
        let rarity = world.random.u32(4..40);
        for _ in 0..world.random.u32(20..120) {
            if world.random.u32(..rarity) == 0 {
                world.disturb();
            }
            match world.random.u32(..100) {
                0 => world.restart_node(),
                1..4 => world.kill_faulty_client(),
                4 => world.visit_other_history(),
                5 => {
                    world.cut_off =
                        Some(CutOff { node: world.random.usize(..NODES), answers: world.random.bool() })
                }
                6..14 => world.catch_up(),
                97..100 => {
                    let seconds = world.random.choice([1, 20]).unwrap();
                    world.end_key(seconds);
                }
                _ => {}
            }
            if world.random.u32(..12) == 0 {
                world.publish();
            }
            world.pass(1);
            complete += usize::from(world.judge()?);
        }
        calm_down(&mut world)?;
    }
    if bug.is_some_and(|bug| !bug.needs_long_fault()) {
        return Ok(complete);
    }
    if world.random.bool() {
        world.restore(LONG_S);
    } else {
        world.end_key(LONG_S);
    }
    for _ in 0..LONG_S / 60 {
        world.publish();
        world.pass(CALM_S);
        complete += usize::from(world.judge()?);
        world.pass(60 - CALM_S);
    }
    if has_stranger && bug != Some(Bug::StrangerHoldsForEver) {
        world.keys.now_ms += LOST_KEYS_MS;
    }
    calm_down(&mut world)?;
    Ok(complete)
}

/// Ends all faults, and demands a complete count.
fn calm_down(world: &mut World) -> Result<(), Breach> {
    world.kill_faulty_client();
    world.clients.iter_mut().for_each(|client| client.fault = None);
    world.catch_up();
    // A new version would hide what the nodes still hold against this one.
    if world.random.bool() {
        world.publish();
    }
    world.pass(CALM_S + world.given_up_at_s.saturating_sub(world.now_s.load(Relaxed)));
    if !world.judge()? || world.has_rejections() {
        let (count, _) = world.count();
        return Err(world.breach(Breach::NeedlessDoubt, &count, None));
    }
    Ok(())
}

#[test]
fn count_says_all_only_if_no_client_lacks_the_version_and_soon_after_that() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number(FIRST_SEED, 0);
    let mut complete = 0;
    let mut breaches = Vec::new();
    for seed in first..first + number(SEEDS, 30) {
        match run(seed, None) {
            Ok(counts) => complete += counts,
            Err(breach) => breaches.push((seed, breach)),
        }
    }
    println!("{complete} counts said all");
    assert_eq!(breaches, []);
}
