//! Compiles each feature and each segment apart from all others, so that each fails alone.

use serde::Deserialize;
use serde_json::value::RawValue;
use unleash_types::client_features::{self as published, FeatureDependency, Operator};

use super::flaw::Flaw;
use super::test::{Quotes, Test, must_stay_quoted};
use super::variants::Variants;
use crate::Unreadable;
use crate::pattern::Source;

/// The members of an answer.
const FEATURE_BYTES: usize = 128;

#[derive(Deserialize)]
pub(super) struct Document<'a> {
    #[serde(borrow)]
    features: Vec<&'a RawValue>,
    #[serde(borrow)]
    segments: Option<Vec<&'a RawValue>>,
}

pub(super) struct ListedSegment<'a> {
    pub(super) id: i32,
    pub(super) index: usize,
    pub(super) source: &'a str,
}

#[derive(Default)]
pub(super) struct Feature {
    pub(super) is_enabled: bool,
    pub(super) impression_data: bool,
    pub(super) dependencies: Vec<FeatureDependency>,
    /// Empty if it is not enabled.
    pub(super) strategies: Vec<Strategy>,
    pub(super) variants: Option<Variants>,
}

pub(super) struct Strategy {
    pub(super) test: Test,
    pub(super) constraints: Vec<Constraint>,
    pub(super) segments: Vec<i32>,
    pub(super) variants: Option<Variants>,
}

pub(super) enum Constraint {
    Test(Test),
    /// The engine compiles equal patterns once.
    Pattern {
        attribute: Box<str>,
        source: Source,
        is_inverted: bool,
    },
}

pub(super) struct Compiled<T> {
    pub(super) value: T,
    pub(super) needs: Needs,
}

/// What decides whether a feature or a segment works in its document.
#[derive(Default)]
pub(super) struct Needs {
    /// Of a feature.
    pub(super) name: String,
    pub(super) is_enabled: bool,
    pub(super) parents: Vec<String>,
    /// The first part that does not compile.
    pub(super) flaw: Option<Flaw>,
    pub(super) segments: Vec<Used<i32>>,
    pub(super) patterns: Vec<Used<Source>>,
}

pub(super) struct Used<T> {
    pub(super) what: T,
    /// As in a [`Flaw`].
    pub(super) place: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PublishedFeature<'a> {
    name: String,
    enabled: bool,
    impression_data: Option<bool>,
    dependencies: Option<Vec<FeatureDependency>>,
    #[serde(borrow)]
    strategies: Option<&'a RawValue>,
    variants: Option<Vec<published::Variant>>,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

#[derive(Deserialize)]
struct Numbered {
    id: i32,
}

impl<'a> Document<'a> {
    pub(super) fn read(document: &'a [u8]) -> Result<Self, Unreadable> {
        Ok(serde_json::from_slice(document)?)
    }

    pub(super) fn features(&self) -> impl Iterator<Item = &'a str> {
        self.features.iter().map(|feature| feature.get())
    }

    /// No strategy can name a segment without an id.
    pub(super) fn segments(&self) -> impl Iterator<Item = ListedSegment<'a>> {
        self.segments.iter().flatten().map(|segment| segment.get()).enumerate().filter_map(
            |(index, source)| {
                Some(ListedSegment { id: serde_json::from_str::<Numbered>(source).ok()?.id, index, source })
            },
        )
    }
}

impl Feature {
    pub(super) fn answer_bytes(&self) -> usize {
        let variants = self.strategies.iter().flat_map(|strategy| &strategy.variants).chain(&self.variants);
        FEATURE_BYTES + variants.map(Variants::answer_bytes).max().unwrap_or(0)
    }
}

impl Needs {
    pub(super) fn memory_bytes(&self) -> usize {
        const USE_BYTES: usize = 128;
        let patterns = self.patterns.iter().map(|used| USE_BYTES + used.what.text.len());
        let flaw_bytes = self.flaw.as_ref().map_or(0, |flaw| flaw.place.len() + flaw.cause.len());
        size_of::<Self>()
            + self.name.len()
            + self.parents.iter().map(|name| USE_BYTES + name.len()).sum::<usize>()
            + flaw_bytes
            + USE_BYTES * self.segments.len()
            + patterns.sum::<usize>()
    }
}

/// Leaves out the strategies of a disabled feature, which thus costs nothing.
pub(super) fn feature_if_enabled(source: &str) -> Compiled<Feature> {
    feature(source, |is_enabled| is_enabled)
}

/// It keeps its dependencies and variants, because they count for its children.
pub(super) fn feature_switched_off(source: &str) -> Feature {
    Feature { is_enabled: false, ..feature(source, |_| false).value }
}

/// What a feature needs now, or once it is enabled.
pub(super) fn needs_of_feature(source: &str) -> Needs {
    feature(source, |_| true).needs
}

pub(super) fn segment(source: &str) -> Compiled<Vec<Constraint>> {
    let mut needs = Needs::default();
    let published = serde_json::from_str::<published::Segment>(source).map_err(|it| Flaw::unreadable(&it));
    let compiled = published.and_then(|segment| constraints(&segment.constraints, "", &mut needs));
    let value = compiled.map_err(|flaw| needs.flaw = Some(flaw)).unwrap_or_default();
    Compiled { value, needs }
}

fn feature(source: &str, has_strategies: fn(bool) -> bool) -> Compiled<Feature> {
    let published = match serde_json::from_str::<PublishedFeature<'_>>(source) {
        Ok(published) => published,
        Err(error) => {
            let name = serde_json::from_str::<Named>(source).map(|it| it.name).unwrap_or_default();
            let needs =
                Needs { name, is_enabled: true, flaw: Some(Flaw::unreadable(&error)), ..Needs::default() };
            return Compiled { value: Feature::default(), needs };
        }
    };
    let mut needs = Needs { name: published.name, is_enabled: published.enabled, ..Needs::default() };
    needs.parents = published.dependencies.iter().flatten().map(|it| it.feature.clone()).collect();
    let compiled = match published.strategies {
        Some(listed) if has_strategies(published.enabled) => strategies(listed.get(), &mut needs),
        _ => Ok(Vec::new()),
    };
    let value = Feature {
        is_enabled: published.enabled,
        impression_data: published.impression_data == Some(true),
        dependencies: published.dependencies.unwrap_or_default(),
        strategies: compiled.map_err(|flaw| needs.flaw = Some(flaw)).unwrap_or_default(),
        variants: published.variants.and_then(Variants::of_feature),
    };
    Compiled { value, needs }
}

fn strategies(source: &str, needs: &mut Needs) -> Result<Vec<Strategy>, Flaw> {
    let listed: Vec<published::Strategy> =
        serde_json::from_str(source).map_err(|error| Flaw::unreadable(&error).within(".strategies"))?;
    let compiled = listed.into_iter().enumerate().map(|(index, mut strategy)| {
        let place = format!(".strategies[{index}]");
        let segments = strategy.segments.take().unwrap_or_default();
        needs.segments.extend(
            segments
                .iter()
                .enumerate()
                .map(|(index, id)| Used { what: *id, place: format!("{place}.segments[{index}]") }),
        );
        Ok(Strategy {
            test: Test::of_strategy(&strategy).map_err(|flaw| flaw.within(&place))?,
            constraints: constraints(strategy.constraints.as_deref().unwrap_or_default(), &place, needs)?,
            segments,
            variants: Variants::of_strategy(strategy),
        })
    });
    compiled.collect()
}

/// `owner` is the place of the strategy, and empty for a segment.
fn constraints(
    listed: &[published::Constraint],
    owner: &str,
    needs: &mut Needs,
) -> Result<Vec<Constraint>, Flaw> {
    let compiled = listed.iter().enumerate().map(|(index, published)| {
        let place = || format!("{owner}.constraints[{index}]");
        let compiled = constraint(published).map_err(|flaw| flaw.within(&place()))?;
        if let Constraint::Pattern { source, .. } = &compiled {
            needs.patterns.push(Used { what: source.clone(), place: place() + ".value" });
        }
        Ok(compiled)
    });
    compiled.collect()
}

pub(super) fn constraint(published: &published::Constraint) -> Result<Constraint, Flaw> {
    if published.operator != Operator::RegexMatch {
        return Test::of_constraint(published).map(Constraint::Test);
    }
    let text = published.value.clone().unwrap_or_default();
    // SDKs with Yggdrasil lose such a feature, and browsers get what those SDKs get.
    must_stay_quoted(&published.context_name, Quotes::Kept).map_err(|flaw| flaw.within(".contextName"))?;
    must_stay_quoted(&text, Quotes::Escaped).map_err(|flaw| flaw.within(".value"))?;
    Ok(Constraint::Pattern {
        attribute: published.context_name.as_str().into(),
        source: Source { text, ignores_case: published.case_insensitive },
        is_inverted: published.inverted,
    })
}
