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

#[test]
fn planted_bugs_of_the_count_are_noticed() {
    for (bug, breach) in [
        (Bug::SentAwayHasLeft, Breach::FalseAll),
        (Bug::SilentHasLeft, Breach::FalseAll),
        (Bug::SentIsApplied, Breach::FalseAll),
        (Bug::NoSightings, Breach::NeedlessDoubt),
        (Bug::RestartLosesRoster, Breach::FalseAll),
        (Bug::EdgeTakesRostersAlong, Breach::FalseAll),
        (Bug::EdgeKeepsHandedRosters, Breach::NeedlessDoubt),
        (Bug::FirstStartMissesRoster, Breach::NeedlessDoubt),
        (Bug::RestartChangesName, Breach::NeedlessDoubt),
        (Bug::EndedStillRejects, Breach::NeedlessDoubt),
        (Bug::ClientAheadHas, Breach::FalseAll),
        (Bug::AgentAheadHas, Breach::FalseAll),
        (Bug::EdgeAheadHas, Breach::FalseAll),
        (Bug::AgentOfOtherFoundingHas, Breach::FalseAll),
        (Bug::KeyKeepsEnvironment, Breach::FalseAll),
        (Bug::SilentNodeHasNoClients, Breach::FalseAll),
        (Bug::ExpiredIsRevoked, Breach::FalseAll),
        (Bug::ExpiredIsValid, Breach::NeedlessDoubt),
        (Bug::KeyKnowsOneRotation, Breach::FalseAll),
        (Bug::AgentAsksAsClient, Breach::FalseAll),
        (Bug::ExpiredKeyAsksUnseen, Breach::FalseAll),
        (Bug::LostKeyAsksUnseen, Breach::FalseAll),
        (Bug::RestoreKnowsAllClients, Breach::FalseAll),
        (Bug::RevokedIsLost, Breach::NeedlessDoubt),
        (Bug::StrangerHoldsForEver, Breach::NeedlessDoubt),
    ] {
        let expected = Err(breach);
        let seed = (0..300).find(|seed| run(*seed, Some(bug)) == expected && run(*seed, None).is_ok());
        println!("{bug:?} shows with seed {seed:?}");
        assert!(seed.is_some(), "{bug:?}");
    }
}
