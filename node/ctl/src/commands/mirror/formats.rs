//! How the document of each format is fetched from its vendor.

mod flagd;
mod statsig;
mod unleash;

use std::pin::Pin;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::lists::Files;
use super::source::{Download, Failure, SourceClient};
use crate::format::DocumentFormat;

type Fetching<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>;

/// Gives `None` if the source has nothing newer than the download with this validator.
type Fetch = for<'a> fn(&'a SourceClient<'a>, Option<&'a str>) -> Fetching<'a, Option<Download>>;

/// Brings the files up to date. Gives `false` if the source has no index of lists.
type FetchLists = for<'a> fn(&'a SourceClient<'a>, &'a mut Files) -> Fetching<'a, bool>;

pub(super) struct Vendor {
    pub(super) default_url: Option<&'static str>,
    /// Besides `http` and `https`.
    pub(super) schemes: &'static [&'static str],
    pub(super) needs_key: bool,
    /// That of the vendor's own SDKs.
    pub(super) interval: Duration,
    pub(super) fetch: Fetch,
    pub(super) fetch_lists: Option<FetchLists>,
}

/// In the order of [`DocumentFormat::KNOWN`].
static VENDORS: [Option<Vendor>; DocumentFormat::KNOWN.len()] =
    [None, Some(statsig::VENDOR), Some(flagd::VENDOR), Some(unleash::VENDOR), None];

pub(super) fn vendor(format: DocumentFormat) -> Option<&'static Vendor> {
    VENDORS[format as usize].as_ref()
}

pub(super) fn parser() -> impl TypedValueParser<Value = DocumentFormat> {
    let formats = DocumentFormat::ALL.into_iter().filter(|format| vendor(*format).is_some());
    PossibleValuesParser::new(formats.map(DocumentFormat::as_str))
        .try_map(|name| DocumentFormat::from_name(&name).ok_or("unknown source"))
}
