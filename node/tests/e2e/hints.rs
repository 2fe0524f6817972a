//! The commands that a message names work as they are printed.

use super::support::Team;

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
    team.bob.run(advised(&paused, "rollout resume")).ok();

    let running = team.bob.publish(12, 1, "").fails(4, &[]);
    assert!(!running.contains("resume"), "{running}");
    let untested = team.bob.run("rollback ENV --to 2").fails(4, &[]);
    team.bob.run(advised(&untested, "rollout abort")).ok();
    assert_eq!(team.bob.run(advised(&running, "rollout wait")).code, 13);
}
