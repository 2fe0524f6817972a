//! Tries a user on a feature or a segment.
//!
//! Yggdrasil does not tell which strategy passes, so an explanation walks the strategies as the SDK for Node does, and asks
//! Yggdrasil about each constraint. It cannot tell where the walk and Yggdrasil's own answer differ.

use std::collections::BTreeMap;

use meridian_flags::objects::{Index, Object, Type};
use meridian_model::Format;
use serde_json::{Value, json};
use unleash_yggdrasil::strategy_parsing::normalized_hash;

use super::Engine;
use super::probes::{Probe, Probes, items, text};
use crate::budget::Meter;
use crate::explain::judge::{Fact, Judge, Resolution, RuleOutcome, Unknown, short};
use crate::explain::user::{Attributes, User};
use crate::explain::{Applies, Kind, Surroundings};
use crate::{Review, Unreadable};

pub(super) const USER_ID: &str = "userId";
const SESSION_ID: &str = "sessionId";

/// An explanation walks a parent anew for each dependency. Unleash allows one.
const MAX_DEPENDENCIES: usize = 16;

/// A feature with its parents and their segments. A segment is tried as a feature with only its constraints.
pub(crate) struct Family {
    subject: Feature,
    parents: BTreeMap<String, Feature>,
    segments: BTreeMap<i64, Segment>,
    answers: Engine,
    /// Tells why the engine turns a feature off.
    review: Review,
    probes: Engine,
}

struct Feature {
    published: Value,
    /// Those of each strategy.
    constraints: Vec<Vec<Probe>>,
}

struct Segment {
    name: String,
    constraints: Vec<Probe>,
}

/// One user's way through a family.
struct Walk<'a> {
    family: &'a Family,
    user: &'a User,
    context: super::User,
    meter: &'a mut Meter,
    segments: BTreeMap<i64, Result<Fact, Unknown>>,
}

/// What a feature gives.
struct Given {
    answer: Resolution,
    is_on: bool,
    variant: Result<Option<String>, Unknown>,
}

impl Family {
    pub(crate) fn new(index: &Index, object: &Object, attributes: &mut Attributes) -> Result<Self, Unknown> {
        let read = |object| serde_json::from_str::<Value>(index.source(object)).map_err(Unreadable::from);
        let find =
            |of_type: Type, name: &str| index.get(&of_type.id(name)).filter(|it| it.of_type == of_type);
        let mut subject = read(object)?;
        if object.of_type == Type::Segment {
            let strategy = json!({"name": "default", "constraints": subject["constraints"]});
            subject = json!({"name": "this segment", "enabled": true, "strategies": [strategy]});
        }
        if items(&subject["dependencies"]).len() > MAX_DEPENDENCIES {
            return Err(Unknown::too_costly());
        }
        let mut probes = Probes::new(attributes);
        let subject = Feature::new(subject, &mut probes);
        let mut parents = BTreeMap::new();
        for name in items(&subject.published["dependencies"]).iter().map(|it| text(&it["feature"])) {
            if !parents.contains_key(name)
                && let Some(parent) = find(Type::Feature, name)
            {
                parents.insert(name.to_owned(), Feature::new(read(parent)?, &mut probes));
            }
        }
        let features: Vec<_> = parents.values().chain([&subject]).map(|it| &it.published).collect();
        let strategies = features.iter().flat_map(|feature| items(&feature["strategies"]));
        let mut segments = BTreeMap::new();
        let mut published_segments = Vec::new();
        for id in strategies.flat_map(|strategy| items(&strategy["segments"])).filter_map(Value::as_i64) {
            if !segments.contains_key(&id)
                && let Some(segment) = find(Type::Segment, &id.to_string())
            {
                let segment = read(segment)?;
                let name = segment["name"].as_str().map_or_else(|| id.to_string(), short);
                let constraints = items(&segment["constraints"]).iter().map(|it| probes.add(it)).collect();
                segments.insert(id, Segment { name, constraints });
                published_segments.push(segment);
            }
        }
        let probes = probes.finish()?;
        let document = json!({"features": features, "segments": published_segments}).to_string();
        let answers = Engine::new(document.as_bytes())?;
        let review = Review::new(Format::Unleash, document.as_bytes(), &Review::default());
        Ok(Self { subject, parents, segments, answers, review, probes })
    }
}

impl Judge for Family {
    fn judge(
        &self,
        user: &User,
        surroundings: &Surroundings<'_>,
        outcomes: &mut Vec<RuleOutcome>,
        meter: &mut Meter,
    ) -> Result<Resolution, Unknown> {
        let mut context = user.values.clone();
        context.entry("currentTime").or_insert_with(|| surroundings.now().into());
        let mut walk =
            Walk { family: self, user, context: super::User::new(context), meter, segments: BTreeMap::new() };
        let Given { mut answer, is_on, variant } = walk.feature(&self.subject, outcomes)?;
        match variant {
            Ok(variant) => answer.variant = variant,
            Err(Unknown(because)) => {
                answer.because += &format!("; its variant is unclear, because {because}")
            }
        }
        Ok(answer.with(is_on))
    }
}

impl Feature {
    fn new(published: Value, probes: &mut Probes<'_>) -> Self {
        let mut constraints = Vec::new();
        for strategy in items(&published["strategies"]) {
            let listed = |name: &str, operator: &str, parameter: &str| {
                let values: Vec<_> =
                    text(&strategy["parameters"][parameter]).split(',').map(str::trim).collect();
                json!({"contextName": name, "operator": operator, "values": values})
            };
            let own = match text(&strategy["name"]) {
                "userWithId" => Some(listed(USER_ID, "IN", "userIds")),
                "remoteAddress" => Some(listed("remoteAddress", "IN_CIDR", "IPs")),
                _ => None,
            };
            constraints
                .push(own.iter().chain(items(&strategy["constraints"])).map(|it| probes.add(it)).collect());
            let is_part = |share: &Share<'_>| !["0", "100"].contains(&share.percent);
            for name in Share::of(strategy).filter(is_part).iter().flat_map(|share| ids(share.stickiness)) {
                probes.attributes.add(name, Some(Kind::Id));
            }
            read_by_variants(
                &strategy["variants"],
                text(&strategy["parameters"]["stickiness"]),
                probes.attributes,
            );
        }
        read_by_variants(
            &published["variants"],
            text(&published["variants"][0]["stickiness"]),
            probes.attributes,
        );
        Self { published, constraints }
    }
}

fn read_by_variants(variants: &Value, stickiness: &str, attributes: &mut Attributes) {
    for variant in items(variants) {
        ids(stickiness).into_iter().for_each(|name| attributes.add(name, Some(Kind::Id)));
        items(&variant["overrides"])
            .iter()
            .for_each(|it| attributes.add(text(&it["contextName"]), Some(Kind::Text)));
    }
}

impl Walk<'_> {
    fn feature(&mut self, feature: &Feature, outcomes: &mut Vec<RuleOutcome>) -> Result<Given, Unknown> {
        let published = &feature.published;
        let name = text(&published["name"]);
        if let Some(fault) =
            self.family.review.fault(&Type::Feature.id(name)).filter(|fault| fault.is_enabled)
        {
            return Err(Unknown(fault.message.clone()));
        }
        let (answer, strategy) = self.passing_strategy(feature, outcomes)?;
        let is_on = strategy.is_some();
        let toggle = self.family.answers.evaluate(name, &self.context, self.meter)?;
        let toggle = toggle.filter(|toggle| toggle.enabled == is_on).ok_or_else(|| {
            Unknown::disagreement(format_args!(
                "about {}, as they do if it has a parent without variants",
                short(name)
            ))
        })?;
        let agreed = strategy.map_or(Ok(()), |strategy| self.check_variants(published, strategy));
        let variant = agreed.map(|()| toggle.variant.enabled.then(|| toggle.variant.name.to_owned()));
        Ok(Given { answer, is_on, variant })
    }

    /// A feature without strategies passes all users, with null for a strategy.
    fn passing_strategy<'f>(
        &mut self,
        feature: &'f Feature,
        outcomes: &mut Vec<RuleOutcome>,
    ) -> Result<(Resolution, Option<&'f Value>), Unknown> {
        if feature.published["enabled"] != true {
            return Ok((Resolution::switched_off(), None));
        }
        if let Some(because) = self.unmet_dependency(&feature.published)? {
            return Ok((Resolution::because(because), None));
        }
        let strategies = items(&feature.published["strategies"]);
        if strategies.is_empty() {
            outcomes.push(Fact::all(&[]).verdict());
            return Ok((Resolution::by_last(outcomes), Some(&Value::Null)));
        }
        for (strategy, constraints) in strategies.iter().zip(&feature.constraints) {
            if RuleOutcome::add(outcomes, self.strategy(strategy, constraints))? == Applies::Yes {
                return Ok((Resolution::by_last(outcomes), Some(strategy)));
            }
        }
        Ok((Resolution::by_no_rule(), None))
    }

    fn unmet_dependency(&mut self, feature: &Value) -> Result<Option<String>, Unknown> {
        for dependency in items(&feature["dependencies"]) {
            let name = text(&dependency["feature"]);
            let unmet = |how: &str| Ok(Some(format!("its parent {} {how}", short(name))));
            let Some(parent) = self.family.parents.get(name) else { return unmet("does not exist") };
            // This also ends the recursion.
            if !items(&parent.published["dependencies"]).is_empty() {
                return unmet("has a parent of its own, which SDKs do not allow");
            }
            let Given { is_on, variant, .. } = self.feature(parent, &mut Vec::new())?;
            if is_on == (dependency["enabled"] == false) {
                return unmet(if is_on { "is on for this user" } else { "is off for this user" });
            }
            let wanted = items(&dependency["variants"]);
            if is_on && !wanted.is_empty() && !variant?.is_some_and(|it| wanted.contains(&it.into())) {
                return unmet("gives this user another variant");
            }
        }
        Ok(None)
    }

    fn strategy(&mut self, strategy: &Value, constraints: &[Probe]) -> Result<RuleOutcome, Unknown> {
        let mut facts: Vec<_> = items(&strategy["segments"]).iter().map(|id| self.segment(id)).collect();
        facts.extend(constraints.iter().map(|probe| self.constraint(probe)));
        let verdict = all(facts)?.verdict();
        match (text(&strategy["name"]), Share::of(strategy)) {
            _ if verdict.result == Applies::No => Ok(verdict),
            (_, Some(share)) => self.share(&share, verdict),
            ("default" | "userWithId" | "remoteAddress", _) => Ok(verdict),
            (name, _) => Err(Unknown(format!("only the application can apply the strategy {}", short(name)))),
        }
    }

    fn constraint(&mut self, probe: &Probe) -> Result<Fact, Unknown> {
        probe.run(&self.family.probes, self.user, &self.context, self.meter)
    }

    fn segment(&mut self, id: &Value) -> Result<Fact, Unknown> {
        let Some((id, segment)) = id.as_i64().and_then(|id| self.family.segments.get_key_value(&id)) else {
            return Ok(Fact { holds: false, because: format!("the segment {id} does not exist") });
        };
        if !self.segments.contains_key(id) {
            let inside = all(segment.constraints.iter().map(|probe| self.constraint(probe)).collect());
            let fact =
                inside.map(|it| Fact::membership(it.holds, true, format_args!("segment {}", segment.name)));
            self.segments.insert(*id, fact);
        }
        self.segments[id].clone()
    }

    fn share(&self, share: &Share<'_>, verdict: RuleOutcome) -> Result<RuleOutcome, Unknown> {
        let percent = share.percent.parse::<u32>().ok().filter(|percent| *percent <= 100);
        let percent = percent.ok_or_else(|| {
            Unknown::disagreement("about a percentage that is not a whole number up to 100")
        })?;
        let may_be_random = ["", "default", "random"].contains(&share.stickiness);
        let id = self.id(share.stickiness);
        match percent {
            0 => return Ok(verdict.empty_share()),
            _ if id.is_none() && !may_be_random => {
                let verdict = verdict.share(false, &self.user.describe(share.stickiness));
                return Ok(verdict.without_id(Some(share.stickiness)));
            }
            100 => return Ok(verdict),
            _ => {}
        }
        let id = hashable(share.stickiness, share.group, id)?;
        let position =
            normalized_hash(share.group, &id, 100, 0).map_err(|error| Unknown(error.to_string()))?;
        Ok(verdict.at(position.into(), position <= percent))
    }

    /// Fails unless all SDKs choose the same variant for a user who passes this strategy.
    fn check_variants(&self, feature: &Value, strategy: &Value) -> Result<(), Unknown> {
        let of_strategy = items(&strategy["variants"]);
        let variants = if of_strategy.is_empty() { items(&feature["variants"]) } else { of_strategy };
        let has_overrides = variants.iter().any(|variant| !items(&variant["overrides"]).is_empty());
        let [first, _, ..] = variants else { return Ok(()) };
        let own = text(&first["stickiness"]);
        if of_strategy.is_empty() {
            return hashable(own, text(&feature["name"]), self.id(own)).map(drop);
        }
        let stickiness = text(&strategy["parameters"]["stickiness"]);
        // Only the SDK for Node reads the stickiness and the overrides of a strategy's variant.
        if has_overrides || (!own.is_empty() && self.id(own) != self.id(stickiness)) {
            return Err(Unknown::disagreement("about variants with their own stickiness or overrides"));
        }
        hashable(stickiness, text(&strategy["parameters"]["groupId"]), self.id(stickiness)).map(drop)
    }

    fn id(&self, stickiness: &str) -> Option<String> {
        let id = ids(stickiness).into_iter().find_map(|name| self.user.get(name))?;
        Some(id.as_str().map_or_else(|| id.to_string(), str::to_owned))
    }
}

struct Share<'a> {
    percent: &'a str,
    stickiness: &'a str,
    group: &'a str,
}

impl<'a> Share<'a> {
    fn of(strategy: &'a Value) -> Option<Self> {
        let parameter = |name: &str| text(&strategy["parameters"][name]);
        let (percent, stickiness) = match text(&strategy["name"]) {
            "flexibleRollout" => ("rollout", parameter("stickiness")),
            "gradualRolloutUserId" => ("percentage", USER_ID),
            "gradualRolloutSessionId" => ("percentage", SESSION_ID),
            "gradualRolloutRandom" => ("percentage", "random"),
            _ => return None,
        };
        Some(Self { percent: parameter(percent), stickiness, group: parameter("groupId") })
    }
}

/// The attributes of which SDKs hash the first that is given.
fn ids(stickiness: &str) -> Vec<&str> {
    match stickiness {
        "" | "default" => vec![USER_ID, SESSION_ID],
        "random" => Vec::new(),
        name => vec![name],
    }
}

/// The id, if all SDKs give it the same hash.
fn hashable(stickiness: &str, group: &str, id: Option<String>) -> Result<String, Unknown> {
    match (id, ids(stickiness).first()) {
        (None, None) => Err(Unknown("SDKs choose at random".to_owned())),
        (None, Some(name)) => Err(Unknown(format!("SDKs choose at random without {}", short(name)))),
        _ if group.is_empty() => Err(Unknown::disagreement("about a strategy without a groupId")),
        // The SDK for Node does not hash UTF-8.
        (Some(id), _) if !id.is_ascii() || !group.is_ascii() => {
            Err(Unknown::disagreement("about percentages for ids and groups outside of ASCII"))
        }
        (Some(id), _) => Ok(id),
    }
}

/// A condition that fails decides, even if others are unclear.
fn all(facts: Vec<Result<Fact, Unknown>>) -> Result<Fact, Unknown> {
    let known = Fact::all(&facts.iter().flatten().cloned().collect::<Vec<_>>());
    match facts.into_iter().find_map(Result::err) {
        Some(unknown) if known.holds => Err(unknown),
        _ => Ok(known),
    }
}
