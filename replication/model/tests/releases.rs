//! Which release comes after which: what a rollback restores, and what a change of format needs.
#![allow(clippy::unwrap_used)]

use meridian_model::state::State;
use meridian_model::{
    Command, Document, EnvironmentRef, Format, Mutation, Outcome, Refusal, RequestId, Version,
};

struct Shop {
    state: State,
    at: EnvironmentRef,
    requests: u128,
}

impl Shop {
    fn new() -> Self {
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        let mut shop = Self { state: State::default(), at: at.clone(), requests: 0 };
        shop.apply(Mutation::CreateProject { project: at.project.clone() });
        shop.apply(Mutation::CreateEnvironment { environment: at });
        shop
    }

    fn apply(&mut self, mutation: Mutation) -> Outcome {
        self.requests += 1;
        let request_id = Some(RequestId(self.requests.to_be_bytes()));
        let (actor, origin) = (String::new(), String::new());
        self.state.apply(Command { request_id, actor, origin, time_ms: 1, mutation }).outcome
    }

    fn publish(&mut self, format: Format, text: &str, keep_format: bool) -> Outcome {
        self.apply(Mutation::Publish {
            environment: self.at.clone(),
            document: Document::seal(format, text.to_owned().into()),
            expect_version: None,
            message: String::new(),
            keep_format,
        })
    }

    fn rollback(&mut self, to_version: Version) -> Outcome {
        let environment = self.at.clone();
        self.apply(Mutation::Rollback {
            environment,
            to_version,
            expect_version: None,
            message: String::new(),
        })
    }
}

/// A history is a word for each version: a document, one in another format (`!A`), or the version that a rollback restored.
#[test]
fn a_rollback_goes_to_the_newest_other_document_that_none_took_away() {
    for (history, expected) in [
        ("", None),
        ("A", None),
        ("A A", None),
        ("A B", Some(1)),
        ("A B B", Some(1)),
        // The same typed twice.
        ("A B 1", None),
        ("Z A B 2", Some(1)),
        ("Z A B 2 1", None),
        ("A B 1 C", Some(3)),
        ("A B 1 C 3", None),
        // A rollback that was taken back took nothing away.
        ("A B C 1 3", Some(2)),
        ("A B 1 2", Some(1)),
        // SDKs read the same bytes in another format as another document.
        ("A !A", Some(1)),
    ] {
        let mut shop = Shop::new();
        for word in history.split_whitespace() {
            let outcome = match (word.parse(), word.strip_prefix('!')) {
                (Ok(version), _) => shop.rollback(version),
                (_, Some(text)) => shop.publish(Format::Flagd, text, false),
                (_, None) => shop.publish(Format::Json, word, false),
            };
            assert!(matches!(outcome, Outcome::Published { .. }), "{history}: {outcome:?}");
        }
        assert_eq!(shop.state.directory().earlier_version(&shop.at), expected, "{history}");
    }
}

#[test]
fn a_format_changes_only_where_that_was_meant() {
    let mut shop = Shop::new();
    let published = |version| Outcome::Published { version, time_ms: version };
    assert_eq!(shop.publish(Format::Statsig, "1", true), published(1), "the first release has any format");
    assert_eq!(shop.publish(Format::Statsig, "2", true), published(2));
    let refused = shop.publish(Format::Json, "3", true);
    let (current, asked) = (Format::Statsig, Format::Json);
    assert_eq!(
        refused,
        Outcome::Refused(Refusal::FormatChange { environment: "shop/live".into(), current, asked })
    );
    let restored = State::from_rows(shop.state.rows()).unwrap().expect_tally(shop.state.tally()).unwrap();
    assert_eq!(restored, shop.state, "the refusal is remembered on the disk");
    // As logs of earlier versions have it.
    assert_eq!(shop.publish(Format::Json, "3", false), published(3));
    assert_eq!(shop.rollback(2), published(4), "who names a version means its format too");
    assert_eq!(shop.publish(Format::Statsig, "5", true), published(5));
}
