//! The tables of formats, types and reasons agree with the contracts.
//!
//! These are not unit tests, because those would compile all generated code a second time.

use meridian_proto::documents::{Format, Type};
use meridian_proto::reason::is_decided_by_log;
use meridian_proto::{config, formats};

#[test]
fn formats_round_trip_and_agree_with_the_contract() {
    for (position, format) in Format::KNOWN.iter().copied().enumerate() {
        assert_eq!(format as usize, position);
        assert_eq!(Format::from_proto(format.number()), Some(format));
        assert_eq!(Format::from_name(format.as_str()), Some(format));
        let file = format!("eu.west{}", format.file_ending());
        assert_eq!(Format::split_file_name(&file), Some(("eu.west", format)));
        match config::Format::try_from(format.number()) {
            Ok(named) => assert_eq!(named.as_str_name().to_lowercase(), format!("format_{format}")),
            Err(_) => assert!((4..=formats::STATE).contains(&format.state_version()), "{format}"),
        }
    }
    assert_eq!([0, 99].map(Format::from_proto), [None, None]);
}

#[test]
fn type_belongs_to_at_most_one_format() {
    for (position, of_type) in Type::NAMED.into_iter().enumerate() {
        assert_eq!(of_type as usize, position);
        assert!(Format::ALL.iter().filter(|format| format.types().contains(&of_type)).count() <= 1);
    }
    assert_eq!(Type::Rest as usize, Type::NAMED.len());
}

#[test]
fn console_knows_every_switch() {
    let is_unusual = |of_type: &Type| of_type.switch().is_some_and(|it| Some(it) != Type::Entry.switch());
    let unusual: Vec<_> = Type::NAMED.into_iter().filter(is_unusual).collect();
    assert_eq!(unusual, [Type::Flag], "add the switch to node/control/page/flags/text.js");
}

#[test]
fn refusal_before_the_log_settles_no_earlier_attempt() {
    for reason in ["", "in-use", "mirrored", "not-mirrored", "object-conflict"] {
        assert!(!is_decided_by_log(reason), "{reason}");
    }
    for reason in ["version-conflict", "exists", "of-a-newer-release"] {
        assert!(is_decided_by_log(reason), "{reason}");
    }
}
