//! The two versions of the config specs, and the project that each of them serves.

use bytes::Bytes;
use meridian_replication::reads::catalog::Served;

use super::render;
use super::v1::{self, ConversionError, MAX_REPEATED_BYTES};
use crate::render::cache::{self, Renderings, Variant};
use crate::render::coding::Coding;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpecVersion {
    /// For the legacy SDKs.
    V1,
    /// For the Server Core SDKs. Operators publish this one.
    V2,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ProjectError {
    #[error(
        "the project exceeds {MAX_REPEATED_BYTES} bytes in version 1, which repeats a condition in each of its rules"
    )]
    TooLarge,
    #[error(transparent)]
    Render(#[from] cache::Error),
}

pub(super) const TOO_LARGE_HINT: &str = "move large conditions into segments, or use a Server Core SDK";

impl SpecVersion {
    pub(super) async fn project(
        self,
        renderings: &Renderings,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, ProjectError> {
        if self == Self::V2 {
            return Ok(render::cached(renderings, served, coding).await?);
        }
        let time_ms = served.release.time_ms;
        let converted = renderings.foreign(served, Variant::ProtocolVersion(1), coding, move |document| {
            match v1::convert(&render::render_hashed(document, time_ms)?) {
                Ok(project) => Ok(project.into()),
                // Cached, because every poll would repeat the work.
                Err(ConversionError::TooLarge) => Ok(Bytes::new()),
                Err(ConversionError::Malformed(error)) => Err(error.into()),
            }
        });
        Some(converted.await?).filter(|project| !project.is_empty()).ok_or(ProjectError::TooLarge)
    }

    /// The project of an environment without a release.
    pub(super) fn empty_project(self) -> Bytes {
        match self {
            Self::V1 => v1::convert(render::EMPTY).expect("it is a small project").into(),
            Self::V2 => render::EMPTY.into(),
        }
    }
}
