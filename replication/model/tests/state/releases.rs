//! The default target of a rollback, changes of format, and gaps in the history.

use meridian_model::bounds::MAX_RELEASES;
use meridian_model::command::Amendment;
use meridian_model::{Document, Format, Mutation, Outcome, Refusal, State};

use crate::fixture::{Cluster, publish, rollback, shop};

impl Cluster {
    fn publish(&mut self, format: Format, text: &str, keep_format: bool) -> Outcome {
        let document = Document::seal(format, text.to_owned().into());
        let (environment, expect_version, message) = (shop(), None, String::new());
        self.apply(Mutation::Publish {
            environment,
            document,
            expect_version,
            message,
            keep_format,
            settled: None,
            pace: Default::default(),
            overrides: Default::default(),
        })
        .outcome
    }
}

/// A history has one word per version: a document, a document in another format (`!A`), or the target of a
/// rollback.
#[test]
fn earlier_version_skips_equal_and_rolled_back_releases() {
    for (history, expected) in [
        ("", None),
        ("A", None),
        ("A A", None),
        ("A B", Some(1)),
        ("A B B", Some(1)),
        // The operator repeats the rollback.
        ("A B 1", None),
        ("Z A B 2", Some(1)),
        ("Z A B 2 1", None),
        ("A B 1 C", Some(3)),
        ("A B 1 C 3", None),
        // Undoing a rollback restores the history before it.
        ("A B C 1 3", Some(2)),
        ("A B 1 2", Some(1)),
        // SDKs read the same bytes in another format as another document.
        ("A !A", Some(1)),
    ] {
        let mut cluster = Cluster::with_shop();
        for word in history.split_whitespace() {
            let outcome = match (word.parse(), word.strip_prefix('!')) {
                (Ok(version), _) => cluster.apply(rollback(version)).outcome,
                (_, Some(text)) => cluster.publish(Format::Flagd, text, false),
                (_, None) => cluster.publish(Format::Json, word, false),
            };
            assert!(matches!(outcome, Outcome::Published { .. }), "{history}: {outcome:?}");
        }
        assert_eq!(cluster.state.directory().earlier_version(&shop()), expected, "{history}");
    }
}

#[test]
fn history_with_gap_is_counted_by_rows() {
    let mut cluster = Cluster::with_shop();
    cluster.publish(Format::Json, "A", false);
    cluster.publish(Format::Json, "B", false);
    cluster.done(Mutation::SkipVersions { floor: 50_000 });
    let mut versions = vec![1, 2];
    for version in 50_000..50_005 + MAX_RELEASES as u64 {
        cluster.publish(Format::Json, &version.to_string(), false);
        let directory = cluster.state.directory();
        assert_eq!(directory.earlier_version(&shop()), versions.last().copied());
        versions.push(version);
        let oldest = directory.releases(&shop(), 0..u64::MAX).next().unwrap().version;
        assert_eq!(oldest, versions[versions.len().saturating_sub(MAX_RELEASES)]);
    }
}

#[test]
fn large_releases_are_kept_by_bytes() {
    let mut cluster = Cluster::with_shop();
    let amendment = Amendment::SetLargeDocuments(true);
    cluster.done(Mutation::Amend { environment: shop(), amendment, reason: String::new() });
    let mut add = |size_bytes: u64, count: u64| {
        for _ in 0..count {
            let mut mutation = publish(&cluster.requests.to_string(), None);
            let Mutation::Publish { document, .. } = &mut mutation else { unreachable!() };
            document.size_bytes = size_bytes;
            assert_eq!(mutation.state_version(), if size_bytes > 4_190_000 { 4 } else { 1 });
            cluster.apply(mutation);
        }
        cluster.state.directory().releases(&shop(), 0..u64::MAX).count()
    };
    assert_eq!(add(4_190_000, 700), 700, "ordinary releases are only counted");
    assert_eq!(add(25_000_000, 100), 800);
    assert_eq!(add(25_000_000, 1), 100);
    assert_eq!(add(100, 5), 105);
    assert_eq!(
        State::from_rows(cluster.state.rows()).unwrap().expect_tally(cluster.state.tally()).unwrap(),
        cluster.state
    );
}

#[test]
fn skipped_versions_cover_lost_environments_and_future_times() {
    let mut empty = Cluster::default();
    empty.done(Mutation::SkipVersions { floor: 500 });
    empty.create(&shop());
    assert_eq!(empty.publish(Format::Json, "A", false), Outcome::Published { version: 500, time_ms: 501 });

    let mut ahead = Cluster { now_ms: 9_000, ..Cluster::with_shop() };
    ahead.publish(Format::Json, "A", false);
    ahead.tick(100);
    ahead.done(Mutation::SkipVersions { floor: 500 });
    assert_eq!(ahead.publish(Format::Json, "B", false), Outcome::Published { version: 500, time_ms: 9_401 });
}

#[test]
fn format_change_requires_consent() {
    let mut cluster = Cluster::with_shop();
    let published = |version| Outcome::Published { version, time_ms: version };
    assert_eq!(cluster.publish(Format::Statsig, "1", true), published(1), "the first release has any format");
    assert_eq!(cluster.publish(Format::Statsig, "2", true), published(2));
    let refused = cluster.publish(Format::Json, "3", true);
    let (current, asked) = (Format::Statsig, Format::Json);
    assert_eq!(
        refused,
        Outcome::Refused(Refusal::FormatChange { environment: "shop/live".into(), current, asked })
    );
    let restored =
        State::from_rows(cluster.state.rows()).unwrap().expect_tally(cluster.state.tally()).unwrap();
    assert_eq!(restored, cluster.state, "the refusal is remembered on the disk");
    // As logs of earlier versions have it.
    assert_eq!(cluster.publish(Format::Json, "3", false), published(3));
    assert_eq!(cluster.apply(rollback(2)).outcome, published(4), "a rollback also restores the format");
    assert_eq!(cluster.publish(Format::Statsig, "5", true), published(5));
}
