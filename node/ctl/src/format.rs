//! Adapts the table of document formats in `proto/src/formats.rs` to clap and serde. A new format needs no
//! change in this crate.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
pub(crate) use meridian_client::proto::formats::DocumentFormat;
use serde::{Deserialize as _, Deserializer, Serializer, de};

pub(crate) fn parser() -> impl TypedValueParser<Value = DocumentFormat> {
    let values = DocumentFormat::ALL.map(|it| PossibleValue::new(it.as_str()).help(it.description()));
    PossibleValuesParser::new(values).try_map(|name| DocumentFormat::from_name(&name).ok_or("unknown format"))
}

pub(crate) fn format_name(number: i32) -> &'static str {
    DocumentFormat::from_proto(number).map_or("unknown", DocumentFormat::as_str)
}

/// The files that the command converts to JSON.
const FLAGD_YAML_ENDINGS: [&str; 2] = [".flagd.yaml", ".flagd.yml"];

pub(crate) fn file_endings() -> String {
    [&DocumentFormat::ALL.map(DocumentFormat::file_ending)[..], &FLAGD_YAML_ENDINGS].concat().join(" or ")
}

/// Splits a file name into its stem and its format.
pub(crate) fn split_file_name(name: &str) -> Option<(&str, DocumentFormat)> {
    let stem = FLAGD_YAML_ENDINGS.iter().find_map(|ending| name.strip_suffix(ending));
    stem.map(|stem| (stem, DocumentFormat::Flagd)).or_else(|| DocumentFormat::split_file_name(name))
}

pub(crate) fn serialize<S: Serializer>(format: &DocumentFormat, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(format.as_str())
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DocumentFormat, D::Error> {
    let name = String::deserialize(deserializer)?;
    DocumentFormat::from_name(&name).ok_or_else(|| de::Error::custom(format!("unknown format {name:?}")))
}
