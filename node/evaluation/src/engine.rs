//! The engine of each format. A new format does not compile until it has a place here.

use meridian_model::Format;

#[derive(Clone, Copy)]
pub(crate) enum Engine {
    Statsig,
    Flagd,
    Unleash,
}

/// In the order of [`Format::KNOWN`]. Plain JSON and text have no rules.
const ENGINES: [Option<Engine>; Format::KNOWN.len()] =
    [None, Some(Engine::Statsig), Some(Engine::Flagd), Some(Engine::Unleash), None];

impl Engine {
    pub(crate) fn of(format: Format) -> Option<Self> {
        ENGINES[format as usize]
    }
}
