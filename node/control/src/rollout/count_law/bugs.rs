//! The bugs that the test plants, each with the breach that must reveal it.

use super::judge::Breach;
use super::run;

/// Each withholds one fact from the count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Bug {
    SentAwayHasLeft,
    SilentHasLeft,
    SentIsApplied,
    NoSightings,
    RestartLosesRoster,
    EdgeTakesRostersAlong,
    EdgeKeepsHandedRosters,
    FirstStartMissesRoster,
    RestartChangesName,
    EndedStillRejects,
    ClientAheadHas,
    AgentAheadHas,
    EdgeAheadHas,
    AgentOfOtherFoundingHas,
    KeyKeepsEnvironment,
    SilentNodeHasNoClients,
    ExpiredIsRevoked,
    ExpiredIsValid,
    KeyKnowsOneRotation,
    AgentAsksAsClient,
    ExpiredKeyAsksUnseen,
    LostKeyAsksUnseen,
    RestoreKnowsAllClients,
    RevokedIsLost,
    StrangerHoldsForEver,
}

impl Bug {
    /// The search for any other bug skips the long fault, because that takes most of a run's time.
    pub(super) fn needs_long_fault(self) -> bool {
        matches!(
            self,
            Self::AgentAsksAsClient
                | Self::ExpiredKeyAsksUnseen
                | Self::LostKeyAsksUnseen
                | Self::RestoreKnowsAllClients
                | Self::RevokedIsLost
                | Self::StrangerHoldsForEver
        )
    }
}

/// Each search starts at the seed that last revealed the bug. If the test becomes slow, copy the seeds that it prints.
#[test]
fn planted_bugs_of_the_count_are_noticed() {
    for (bug, breach, known_seed) in [
        (Bug::SentAwayHasLeft, Breach::FalseAll, 3),
        (Bug::SilentHasLeft, Breach::FalseAll, 25),
        (Bug::SentIsApplied, Breach::FalseAll, 25),
        (Bug::NoSightings, Breach::NeedlessDoubt, 0),
        (Bug::RestartLosesRoster, Breach::FalseAll, 0),
        (Bug::EdgeTakesRostersAlong, Breach::FalseAll, 0),
        (Bug::EdgeKeepsHandedRosters, Breach::NeedlessDoubt, 0),
        (Bug::FirstStartMissesRoster, Breach::NeedlessDoubt, 0),
        (Bug::RestartChangesName, Breach::NeedlessDoubt, 1),
        (Bug::EndedStillRejects, Breach::NeedlessDoubt, 58),
        (Bug::ClientAheadHas, Breach::FalseAll, 15),
        (Bug::AgentAheadHas, Breach::FalseAll, 10),
        (Bug::EdgeAheadHas, Breach::FalseAll, 4),
        (Bug::AgentOfOtherFoundingHas, Breach::FalseAll, 7),
        (Bug::KeyKeepsEnvironment, Breach::FalseAll, 0),
        (Bug::SilentNodeHasNoClients, Breach::FalseAll, 6),
        (Bug::ExpiredIsRevoked, Breach::FalseAll, 63),
        (Bug::ExpiredIsValid, Breach::NeedlessDoubt, 6),
        (Bug::KeyKnowsOneRotation, Breach::FalseAll, 33),
        (Bug::AgentAsksAsClient, Breach::FalseAll, 6),
        (Bug::ExpiredKeyAsksUnseen, Breach::FalseAll, 1),
        (Bug::LostKeyAsksUnseen, Breach::FalseAll, 13),
        (Bug::RestoreKnowsAllClients, Breach::FalseAll, 10),
        (Bug::RevokedIsLost, Breach::NeedlessDoubt, 5),
        (Bug::StrangerHoldsForEver, Breach::NeedlessDoubt, 12),
    ] {
        let expected = Err(breach);
        let mut seeds = (known_seed..300).chain(0..known_seed);
        let seed = seeds.find(|seed| run(*seed, Some(bug)) == expected && run(*seed, None).is_ok());
        println!("{bug:?} shows with seed {seed:?}");
        assert!(seed.is_some(), "{bug:?}");
    }
}
