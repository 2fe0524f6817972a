//! The commands that a message names work as they are printed.

use super::support::{Fixture, Team};

/// The first command in the message that begins with these words, without `meridian`.
pub(super) fn advised<'a>(message: &'a str, words: &str) -> &'a str {
    let mut commands = message.split('`').filter_map(|part| part.strip_prefix("meridian "));
    commands
        .find(|command| command.starts_with(words))
        .unwrap_or_else(|| panic!("no `{words}` in: {message}"))
}

#[test]
fn refusals_during_a_rollout_name_whole_commands() {
    let team = Team::staged("hints-paused");
    team.ann.publish(11, 1, "").ok();
    team.ann.run("rollout pause ENV --reason lunch").ok();
    let paused = team.bob.publish(12, 1, "").fails(4, &["lunch"]);
    let late = team.bob.run("rollout wait ENV --version 2 --wait-for 1s").fails(11, &["the rollout waits"]);
    assert_eq!(advised(&late, "rollout resume"), advised(&paused, "rollout resume"));
    team.bob.run(advised(&paused, "rollout resume")).ok();

    let running = team.bob.publish(12, 1, "").fails(4, &[]);
    assert!(!running.contains("resume"), "{running}");
    let untested = team.bob.run("rollback ENV --to 2").fails(4, &[]);
    team.bob.run(advised(&untested, "rollout abort")).ok();
    assert_eq!(team.bob.run(advised(&running, "rollout wait")).code, 13);
}

#[test]
fn writes_say_what_is_paused() {
    let team = Team::staged("hints-queue");
    team.ann.publish(11, 1, "").ok();
    team.bob.run("flag enable ENV banner --queue").ok();
    team.ann.run("queue pause ENV --reason freeze").ok();
    team.bob.run(advised(&team.bob.run("queue list ENV").ok(), "queue resume")).ok();

    team.ann.run("rollout pause ENV --reason lunch").ok();
    team.bob.run("flag disable ENV cart --now --reason broken").says(&["stays paused"]);
}

#[test]
fn refused_ramp_to_zero_names_a_stop() {
    let flags = r#"{"flags": {"cart": {"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"}}}"#;
    let at = Fixture::staged("hints-ramp", "flagd", flags);
    at.run("flag ramp ENV cart 50").ok();
    let refused = at.run("flag ramp ENV cart 0 --now --reason broken").fails(4, &[]);
    at.run(&advised(&refused, "flag stop").replace("FLAG", "cart")).says(&["stopped in all regions"]);
}
