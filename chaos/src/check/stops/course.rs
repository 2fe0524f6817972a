//! Follows one flag through the looks of one SDK.

use serde::Serialize;

use crate::recording::Look;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Arrival {
    Came {
        after_ms: u64,
    },
    /// The SDK's last look has the flag on.
    Lacking {
        after_ms: u64,
    },
    /// The SDK missed the launch of the flag, so it had no stop to wait for.
    NeverOn,
    /// The flag was not stopped, or the SDK has no value from before the stop and after it.
    #[default]
    Unknown,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Course {
    pub(super) arrival: Arrival,
    pub(super) relapses: Vec<Span>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) from_us: u64,
    pub(super) until_us: Option<u64>,
}

impl Arrival {
    pub(crate) fn after_ms(self) -> Option<u64> {
        match self {
            Self::Came { after_ms } | Self::Lacking { after_ms } => Some(after_ms),
            Self::NeverOn | Self::Unknown => None,
        }
    }
}

impl Course {
    pub(super) fn of<'a>(
        looks: impl Iterator<Item = &'a Look>,
        flag: usize,
        stopped_us: u64,
        healed_us: u64,
    ) -> Self {
        let mut course = Self::default();
        let mut was_on = None;
        for look in looks {
            let Some(&Some(is_on)) = look.flags.get(flag) else { continue };
            if look.at_us >= stopped_us {
                let Some(was_on) = was_on else { return course };
                let after_ms = (look.at_us - stopped_us) / 1_000;
                if course.arrival == Arrival::Unknown {
                    course.arrival = if was_on { Arrival::Lacking { after_ms } } else { Arrival::NeverOn };
                }
                match course.arrival {
                    Arrival::Lacking { .. } if is_on => course.arrival = Arrival::Lacking { after_ms },
                    Arrival::Lacking { .. } => course.arrival = Arrival::Came { after_ms },
                    // The launch was still on its way to the SDK.
                    Arrival::NeverOn if is_on && look.at_us < healed_us => {
                        course.arrival = Arrival::Lacking { after_ms }
                    }
                    _ if is_on && !was_on => {
                        course.relapses.push(Span { from_us: look.at_us, until_us: None })
                    }
                    _ if was_on && !is_on => {
                        course
                            .relapses
                            .last_mut()
                            .into_iter()
                            .for_each(|span| span.until_us = Some(look.at_us));
                    }
                    _ => {}
                }
            }
            was_on = Some(is_on);
        }
        course
    }
}
