//! The sentences about rules. The console and the command show the same ones.
//!
//! A summary lists the rules in their order. `; else` joins them where the first rule that fits decides, and `; also`
//! where users outside of a share go on to the next rule.

use std::collections::{HashMap, HashSet};

use meridian_model::Shown;

use super::values::UNNAMED;
use crate::json::Node;
use crate::json::path::Quoted;
use crate::json::text::canonical;
use crate::objects::stop::ADDED_VARIANT;
use crate::objects::{Index, Values};
use crate::rule_model::grammar::{Grammar, MAX_VALUE_BYTES, is_numbered, word};
use crate::rule_model::{
    Case, Condition, Flag, Kind, Operator, Reach, Rule, State, Takes, Test, ValueType, WeightedVariant,
    countries,
};

const CODE_DEFAULT: &str = "the default in the code";

/// A longer segment is called by its number, because each flag that uses it would read it for its name.
const MAX_NAMED_SEGMENT_BYTES: usize = 128 << 10;

/// Gives a flag that was just read its sentences.
pub(super) fn fill(index: &Index, grammar: &Grammar, flag: &mut Flag) {
    let (summary, reach) = Words::short(index, grammar, flag).summary();
    let words = Words::long(index, grammar, flag);
    let mut rules = flag.rules.clone();
    let mut is_reached = true;
    for rule in &mut rules {
        rule.sentence = words.rule(rule);
        if !rule.variants().is_empty() {
            rule.sentence += &format!(" Users who get on also get {}.", words.variants(rule));
        }
        if !is_reached {
            rule.sentence += " No user gets this far.";
        }
        is_reached &= !words.is_last(rule);
        for condition in &mut rule.conditions {
            condition.sentence = words.clause(condition);
        }
    }
    let otherwise = words.label(flag.otherwise.as_deref());
    let otherwise_sentence = match (flag.kind, rules.is_empty()) {
        _ if !is_reached => "The rules decide for everybody.".to_owned(),
        (Kind::Segment, true) if otherwise == "off" => "Nobody is in the segment.".to_owned(),
        (Kind::Segment, false) if otherwise == "off" => "Nobody else is in the segment.".to_owned(),
        (_, true) => format!("Everybody gets {otherwise}."),
        (_, false) => format!("Everybody else gets {otherwise}."),
    };
    let state = words.state();
    if flag.kind == Kind::Flag {
        flag.code = (grammar.code)(flag);
    }
    flag.notes.splice(0..0, state);
    *flag = Flag { rules, summary, reach, otherwise_sentence, ..std::mem::take(flag) };
}

/// The words for long values, by the names of their variants.
pub(super) type Labels = HashMap<String, String>;

#[derive(Clone, Copy)]
pub(super) struct Words<'a> {
    index: &'a Index,
    grammar: &'a Grammar,
    flag: &'a Flag,
    /// Whether the words must fit into a row of a list.
    is_short: bool,
    hides_values: bool,
    labels: Option<&'a Labels>,
}

impl<'a> Words<'a> {
    pub(super) fn short(index: &'a Index, grammar: &'a Grammar, flag: &'a Flag) -> Self {
        Self { index, grammar, flag, is_short: true, hides_values: false, labels: None }
    }

    pub(super) fn long(index: &'a Index, grammar: &'a Grammar, flag: &'a Flag) -> Self {
        Self { index, grammar, flag, is_short: false, hides_values: false, labels: None }
    }

    /// For the description of a change.
    pub(super) fn describing(self, labels: &'a Labels, values: Values) -> Self {
        Self { hides_values: values == Values::Hidden, labels: Some(labels), ..self }
    }

    pub(super) fn shortened(self) -> Self {
        Self { is_short: true, ..self }
    }

    /// Which users get what, with the switch considered.
    pub(super) fn summary(&self) -> (String, Option<Reach>) {
        self.summary_in(self.flag.state)
    }

    pub(super) fn summary_in(&self, state: State) -> (String, Option<Reach>) {
        let (flag, facts) = (self.flag, &self.flag.facts);
        let is_active = state == State::Active;
        let otherwise = if is_active { &flag.otherwise } else { &facts.while_inactive }.as_deref();
        let mut rules = Vec::new();
        for rule in
            flag.rules.iter().filter(|rule| !facts.is_blocked && (is_active || rule.applies_while_off))
        {
            rules.push(rule);
            if self.is_last(rule) {
                break;
            }
        }
        let (mut text, mut reach) = match (facts.headline.as_deref(), self.is_on(otherwise)) {
            (Some(headline), _) if is_active && self.is_short => (headline.to_owned(), None),
            (_, Some(is_on)) => self.who_is_on(&rules, is_on),
            (_, None) => (self.who_gets_what(&rules, otherwise), None),
        };
        // The first rule that gives on decides the variant, so none is idle beside a later one for everybody.
        rules.retain(|rule| rule.share > 0.0);
        if rules.windows(2).any(|pair| pair[0].variants() != pair[1].variants()) {
            let phrase = |rule: &&Rule| {
                format!(
                    "{} with {}",
                    self.who(rule.custom.is_none().then_some(rule.share), Some(rule)),
                    self.variants(rule)
                )
            };
            text = self.join_rules(rules.iter().map(phrase).collect(), "; also ");
        } else if let Some(rule) = rules.first().filter(|rule| !rule.variants().is_empty()) {
            text += &format!(", with {}", self.variants(rule));
        }
        if !is_active {
            let is_launched = state == State::Off && self.is_on(otherwise) == Some(true);
            // Only a pin can tell that a flag is stopped.
            text += match state {
                _ if otherwise.is_none() || is_launched => " (disabled)",
                State::Stopped if self.is_on(otherwise) != Some(false) => " (forced)",
                _ => " (off)",
            };
        }
        if !facts.caveat.is_empty() {
            text += &facts.caveat;
            reach = reach.map(|reach| if facts.is_blocked { reach } else { Reach::Some });
        }
        (text, reach)
    }

    /// One rule as a summary has it.
    pub(super) fn phrase(&self, rule: &Rule) -> String {
        let otherwise = self.flag.otherwise.as_deref();
        let text = match self.is_on(otherwise) {
            Some(is_on) => self.who(self.share_with_on(rule, is_on), Some(rule)),
            None => self.what_for_whom(rule, otherwise),
        };
        if rule.variants().is_empty() { text } else { format!("{text} with {}", self.variants(rule)) }
    }

    /// `None` for a custom rule.
    fn share_with_on(&self, rule: &Rule, otherwise: bool) -> Option<f64> {
        let parts = rule.parts().into_iter().filter(|part| self.is_on(Some(&part.gives)) == Some(true));
        let share = parts.map(|part| part.share).sum::<f64>() + if otherwise { rule.rest() } else { 0.0 };
        rule.custom.is_none().then_some((share * 1e6).round() / 1e6)
    }

    fn who_is_on(&self, rules: &[&Rule], otherwise: bool) -> (String, Option<Reach>) {
        let falls_through = self.grammar.abilities.falls_through;
        let mut steps: Vec<_> =
            rules.iter().map(|rule| (self.share_with_on(rule, otherwise), Some(*rule))).collect();
        if !rules.last().is_some_and(|rule| self.is_last(rule)) {
            steps.push((Some(if otherwise { 100.0 } else { 0.0 }), None));
        }
        // A step says nothing if it gives what all users after it get.
        let last = steps.last().and_then(|(share, _)| *share).filter(|share| [0.0, 100.0].contains(share));
        while let [.., (before, _), _] = steps[..]
            && last.is_some()
            && (before == last || falls_through && last == Some(100.0))
        {
            steps.remove(steps.len() - 2);
        }
        match (steps.len(), last) {
            (1, Some(0.0)) => return ("nobody".to_owned(), Some(Reach::Nobody)),
            (1, Some(_)) => return ("everybody".to_owned(), Some(Reach::Everybody)),
            (_, Some(0.0)) => steps.truncate(steps.len() - 1),
            _ => {}
        }
        steps.retain(|(share, _)| !falls_through || *share != Some(0.0));
        let phrases = steps.iter().map(|(share, rule)| self.who(*share, *rule));
        (
            self.join_rules(phrases.collect(), if falls_through { "; also " } else { "; else " }),
            Some(Reach::Some),
        )
    }

    /// A share of the users of a rule, or of all other users. A custom rule has no share.
    fn who(&self, share: Option<f64>, rule: Option<&Rule>) -> String {
        let whom = rule.map(|rule| self.whom(rule)).unwrap_or_default();
        match share {
            None => rule.map(|rule| custom(rule).to_owned() + &for_users(&whom)).unwrap_or_default(),
            Some(0.0) => format!("nobody{whom}"),
            Some(100.0) => format!("everybody{whom}"),
            Some(share) => format!("{share} %{}{whom}", rule.map(by).unwrap_or_default()),
        }
    }

    /// What a rule gives together with on, as in `variants a ("Sale") for 50 %, b for 50 %`.
    fn variants(&self, rule: &Rule) -> String {
        let label = |variant: &WeightedVariant| match &variant.payload {
            Some(payload) if !self.hides_values => {
                format!("{} ({})", word(&variant.name), Quoted(&payload.value))
            }
            _ => word(&variant.name),
        };
        match rule.variants() {
            [] => "no variant".to_owned(),
            [only] => format!("variant {}", label(only)),
            several => {
                let total = several.iter().map(|variant| f64::from(variant.weight)).sum::<f64>().max(1.0);
                let percent =
                    |variant: &WeightedVariant| (f64::from(variant.weight) / total * 1e3).round() / 10.0;
                let parts =
                    several.iter().map(|variant| format!("{} for {} %", label(variant), percent(variant)));
                format!("variants {}", self.join(parts, ", ", "variants"))
            }
        }
    }

    fn who_gets_what(&self, rules: &[&Rule], otherwise: Option<&str>) -> String {
        // The last rules say nothing if they give what all other users get.
        let is_idle = |rule: &Rule| {
            rule.custom.is_none()
                && rule.parts().iter().all(|part| part.share == 0.0 || Some(&*part.gives) == otherwise)
        };
        let rules = &rules[..rules.iter().rposition(|rule| !is_idle(rule)).map_or(0, |last| last + 1)];
        let phrases = rules.iter().map(|rule| self.what_for_whom(rule, otherwise));
        let mut text = self.join_rules(phrases.collect(), "; else ");
        if !rules.last().is_some_and(|rule| self.is_last(rule)) {
            text += if rules.is_empty() { "" } else { "; else " };
            text += &self.label(otherwise);
        }
        text
    }

    fn what_for_whom(&self, rule: &Rule, otherwise: Option<&str>) -> String {
        let whom = self.whom(rule);
        match &self.parts(rule, otherwise)[..] {
            _ if rule.custom.is_some() => custom(rule).to_owned() + &for_users(&whom),
            [(_, label)] => label.clone() + &for_users(&whom),
            parts => {
                let parts = parts.iter().map(|(share, label)| format!("{label} for {share} %"));
                format!("{}{}{whom}", self.join(parts, ", ", "parts"), by(rule))
            }
        }
    }

    fn rule(&self, rule: &Rule) -> String {
        let is_segment = self.flag.kind == Kind::Segment;
        let clauses = self.join(rule.conditions.iter().map(|it| self.clause(it)), " and ", "conditions");
        let result = if rule.custom.is_some() {
            format!("{} decides", custom(rule))
        } else if rule.share == 100.0 {
            let who = if clauses.is_empty() { "everybody" } else { "the user" };
            match &*self.label(Some(&rule.gives)) {
                "on" if is_segment => format!("{who} is in the segment"),
                label => format!("{who} gets {label}"),
            }
        } else {
            let parts = rule.totals().into_iter();
            let parts = parts.map(|part| format!("{} % get {}", part.share, self.label(Some(&part.gives))));
            let rest = match rule.rest() {
                0.0 => String::new(),
                rest if self.grammar.abilities.falls_through => {
                    format!(", and the other {rest} % continue to what follows")
                }
                rest => {
                    format!(", and the other {rest} % get {}", self.label(self.flag.otherwise.as_deref()))
                }
            };
            format!("{}{rest}{}", self.join(parts, ", ", "parts"), by(rule))
        };
        if clauses.is_empty() {
            // Each result begins with a word of ours, or with a digit.
            format!("{}{}.", result[..1].to_uppercase(), &result[1..])
        } else {
            format!("If {clauses}, {result}.")
        }
    }

    fn state(&self) -> Option<String> {
        let flag = self.flag;
        let gets = self.label(flag.facts.while_inactive.as_deref());
        let state = match flag.state {
            State::Active => return None,
            State::Off => "switched off",
            State::Stopped => "forced to one value",
        };
        Some(if flag.rules.iter().any(|rule| rule.applies_while_off) {
            format!("It is {state}, so only the rules of its holdouts apply, and everybody else gets {gets}.")
        } else {
            format!("It is {state}, so its rules do not apply, and everybody gets {gets}.")
        })
    }

    /// Whether no user goes on to the next rule.
    fn is_last(&self, rule: &Rule) -> bool {
        let is_total = rule.custom.is_none() && rule.share == 100.0;
        rule.conditions.is_empty() && (is_total || !self.grammar.abilities.falls_through)
    }

    /// The shares and labels of the parts that have users.
    fn parts(&self, rule: &Rule, otherwise: Option<&str>) -> Vec<(f64, String)> {
        let mut parts = rule.totals();
        let mut rest = rule.rest();
        if let Some(part) = parts.iter_mut().find(|part| Some(&*part.gives) == otherwise) {
            part.share = ((part.share + std::mem::take(&mut rest)) * 1e6).round() / 1e6;
        }
        let parts = parts.into_iter().map(|part| (part.share, self.label(Some(&part.gives))));
        parts.chain([(rest, self.label(otherwise))]).filter(|(share, _)| *share > 0.0).collect()
    }

    /// The conditions as they follow `10 %`, with a space before them.
    pub(super) fn whom(&self, rule: &Rule) -> String {
        let phrases = rule.conditions.iter().map(|condition| match &condition.test {
            Test::Attribute { attribute, operator, values, .. }
                if attribute == countries::ATTRIBUTE && !values.is_empty() =>
            {
                match operator {
                    Operator::IsOneOf => format!("in {}", self.values(values, " or ")),
                    Operator::IsNoneOf => format!("outside {}", self.values(values, " and ")),
                    _ => format!("whose {}", self.clause(condition)),
                }
            }
            Test::Attribute { .. } => format!("whose {}", self.clause(condition)),
            Test::Segment { segment, negated } => match (self.segment(segment), negated) {
                ((Kind::Segment, name), false) => format!("in segment {name}"),
                ((Kind::Segment, name), true) => format!("outside segment {name}"),
                ((Kind::Flag, name), _) => format!("with {name} {}", if *negated { "off" } else { "on" }),
            },
            Test::Custom { .. } => format!("if {}", self.clause(condition)),
        });
        let text = self.join(phrases, " and ", "conditions");
        if text.is_empty() { text } else { format!(" {text}") }
    }

    pub(super) fn clause(&self, condition: &Condition) -> String {
        match &condition.test {
            Test::Attribute { attribute, operator, values, case } => {
                let verb = match operator {
                    Operator::IsOneOf => "is",
                    Operator::IsNoneOf => "is not",
                    _ if attribute.ends_with("ersion") => operator.words().trim_end_matches(" version"),
                    _ => operator.words(),
                };
                let object = match operator.takes() {
                    Takes::Nothing => String::new(),
                    _ if self.hides(attribute) => " ...".to_owned(),
                    _ if values.is_empty() => " a value of an empty list".to_owned(),
                    _ => format!(" {}", self.values(values, " or ")),
                };
                let remark = match case {
                    Some(Case::Exact) => " (in exactly this case)",
                    Some(Case::Ignored) => " (in any case)",
                    None if condition.holds_if_missing => " (or missing)",
                    None => "",
                };
                format!("{} {verb}{object}{remark}", word(attribute))
            }
            Test::Segment { segment, negated } => match self.segment(segment) {
                (Kind::Segment, name) => {
                    format!("the user is {}in segment {name}", if *negated { "not " } else { "" })
                }
                (Kind::Flag, name) => {
                    format!("{name} is {} for the user", if *negated { "off" } else { "on" })
                }
            },
            // The reader may have words for it.
            Test::Custom { .. } if !condition.sentence.is_empty() && !self.hides_values => {
                condition.sentence.clone()
            }
            Test::Custom { .. } => "a custom condition holds".to_owned(),
        }
    }

    /// Whether the values that conditions compare this attribute with must not show.
    pub(super) fn hides(&self, attribute: &str) -> bool {
        self.hides_values && attribute != countries::ATTRIBUTE
    }

    fn segment(&self, id: &str) -> (Kind, String) {
        let key = || word(id.split_once('/').map_or(id, |(_, key)| key));
        if is_numbered(id) && self.index.get(id).is_some_and(|it| it.span.len() > MAX_NAMED_SEGMENT_BYTES) {
            return (Kind::Segment, key());
        }
        match (self.grammar.segment)(self.index, id) {
            Some((kind, name)) => (kind, word(&name)),
            None => (Kind::Segment, format!("{} (which does not exist)", key())),
        }
    }

    fn is_on(&self, variant: Option<&str>) -> Option<bool> {
        self.flag.value(variant?)?.parse().ok()
    }

    pub(super) fn label(&self, variant: Option<&str>) -> String {
        let Some(name) = variant else { return CODE_DEFAULT.to_owned() };
        let value = self.flag.value(name).unwrap_or_default();
        match (self.is_on(variant), self.flag.value_type) {
            (Some(is_on), _) => if is_on { "on" } else { "off" }.to_owned(),
            _ if self.hides_values => self.name_of(name, value),
            _ if let Some(label) = self.labels.and_then(|labels| labels.get(name)) => label.clone(),
            (None, ValueType::Text) if let Some(text) = Node::of(value).string() => Quoted(&text).to_string(),
            _ if self.is_chosen(name) && !(1..=MAX_VALUE_BYTES).contains(&value.len()) => {
                format!("variant {}", word(name))
            }
            _ if self.is_short && value.len() > MAX_VALUE_BYTES => {
                format!("{}…", Shown(&value[..value.floor_char_boundary(MAX_VALUE_BYTES)]))
            }
            _ => Shown(value).to_string(),
        }
    }

    /// Whether a person chose this name for a variant. The names that Meridian makes up tell a reader nothing.
    fn is_chosen(&self, name: &str) -> bool {
        let is_made_up = name.starts_with(UNNAMED) || ["default", ADDED_VARIANT].contains(&name);
        self.grammar.abilities.names_variants && !is_made_up
    }

    /// Refers to a variant without showing its value.
    fn name_of(&self, name: &str, value: &str) -> String {
        let variants = &self.flag.variants;
        // The variant of a stop has a name of its own, which the flag's author does not know.
        let by_value = || variants.iter().find(|it| canonical(&it.value) == value);
        match variants.iter().find(|it| it.name == name).or_else(by_value) {
            Some(variant) if self.is_chosen(&variant.name) => {
                format!("variant {}", word(&variant.name))
            }
            Some(variant) if self.flag.otherwise.as_ref() == Some(&variant.name) => {
                "the default value".to_owned()
            }
            _ => "another value".to_owned(),
        }
    }

    /// As in `a, b or c`.
    pub(super) fn values(&self, values: &[String], last: &str) -> String {
        // A boolean is stored in each spelling that SDKs send.
        let mut booleans = HashSet::new();
        let is_new = |value: &&String| {
            value.to_ascii_lowercase().parse::<bool>().ok().is_none_or(|it| booleans.insert(it))
        };
        let values: Vec<_> = values.iter().filter(is_new).collect();
        let (named, others) = values.split_at(self.shown(values.len()));
        let mut shown: Vec<_> = named.iter().map(|value| word(value)).collect();
        shown.extend((!others.is_empty()).then(|| format!("{} more", others.len())));
        let end = shown.pop().unwrap_or_default();
        if shown.is_empty() { end } else { [shown.join(", "), end].join(last) }
    }

    fn join(&self, phrases: impl ExactSizeIterator<Item = String>, between: &str, noun: &str) -> String {
        let shown = self.shown(phrases.len());
        let counted = (shown < phrases.len()).then(|| format!("{} more {noun}", phrases.len() - shown));
        phrases.take(shown).chain(counted).collect::<Vec<_>>().join(between)
    }

    /// The last rule is always named, because it usually decides for most users.
    fn join_rules(&self, mut phrases: Vec<String>, between: &str) -> String {
        let (count, shown) = (phrases.len(), self.shown(phrases.len()));
        if shown < count {
            phrases.splice(shown - 1..count - 1, [format!("{} more rules", count - shown)]);
        }
        phrases.join(between)
    }

    /// How many of so many items are named. One more takes no more space than its count.
    fn shown(&self, count: usize) -> usize {
        let most = if self.is_short { 3 } else { 20 };
        if count > most + 1 { most } else { count }
    }
}

/// What decides in a custom rule. The reader may have words for it.
fn custom(rule: &Rule) -> &str {
    if rule.sentence.is_empty() { "a custom rule" } else { &rule.sentence }
}

/// The conditions as they follow a value.
fn for_users(whom: &str) -> String {
    if whom.is_empty() || whom.starts_with(" if ") { whom.to_owned() } else { format!(" for users{whom}") }
}

fn by(rule: &Rule) -> String {
    rule.by.as_deref().map(|unit| format!(" (by {})", word(unit))).unwrap_or_default()
}
