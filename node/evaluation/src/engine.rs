//! The engine of each format. A new format does not compile until it has a place here.

use meridian_model::Format;

#[derive(Clone, Copy)]
pub(crate) enum Engine {
    Statsig,
    Flagd,
    Unleash,
}

/// In the order of [`Format::ALL`]. Plain JSON has no rules.
const ENGINES: [Option<Engine>; Format::ALL.len()] =
    [None, Some(Engine::Statsig), Some(Engine::Flagd), Some(Engine::Unleash)];

impl Engine {
    pub(crate) fn of(format: Format) -> Option<Self> {
        ENGINES[format as usize]
    }
}
