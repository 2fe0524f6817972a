//! Adapts the table of document formats in `proto/src/documents.rs` to clap and serde. A new format needs no
//! change in this crate.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
pub(crate) use meridian_client::proto::documents::Format as DocumentFormat;
use serde::{Deserialize as _, Deserializer, Serializer, de};

pub(crate) fn parser() -> impl TypedValueParser<Value = DocumentFormat> {
    parser_of(DocumentFormat::KNOWN)
}

/// Takes the formats that have objects.
pub(crate) fn object_parser() -> impl TypedValueParser<Value = DocumentFormat> {
    parser_of(&DocumentFormat::ALL)
}

fn parser_of(formats: &'static [DocumentFormat]) -> impl TypedValueParser<Value = DocumentFormat> {
    let values = formats.iter().map(|it| PossibleValue::new(it.as_str()).help(it.description()));
    PossibleValuesParser::new(values).try_map(|name| DocumentFormat::from_name(&name).ok_or("unknown format"))
}

pub(crate) fn file_endings() -> String {
    let own = DocumentFormat::KNOWN.iter().map(|format| format.file_ending());
    let yaml = DocumentFormat::KNOWN.iter().flat_map(|format| format.yaml_endings()).copied();
    own.chain(yaml).collect::<Vec<_>>().join(" or ")
}

pub(crate) fn serialize<S: Serializer>(format: &DocumentFormat, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(format.as_str())
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DocumentFormat, D::Error> {
    let name = String::deserialize(deserializer)?;
    DocumentFormat::from_name(&name).ok_or_else(|| de::Error::custom(format!("unknown format {name:?}")))
}
