//! JSONLogic as flagd's providers evaluate it. They check a rule only when somebody asks for its flag, and whoever wrote it
//! hears nothing: a rule that they cannot read gives everybody the default of their application.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::json::{Key, Node};
use super::path::{Path, Quoted};
use super::{Findings, rule};

/// The operators of flagd's own schema, `targeting.json`. `$ref` is replaced before anything is evaluated.
const OPERATORS: [&str; 38] = [
    "!",
    "!!",
    "!=",
    "!==",
    "$ref",
    "%",
    "*",
    "+",
    "-",
    "/",
    "<",
    "<=",
    "==",
    "===",
    ">",
    ">=",
    "all",
    "and",
    "cat",
    "ends_with",
    "filter",
    "fractional",
    "if",
    "in",
    "map",
    "max",
    "merge",
    "min",
    "missing",
    "missing_some",
    "none",
    "or",
    "reduce",
    "sem_ver",
    "some",
    "starts_with",
    "substr",
    "var",
];

/// Checks a rule in one pass. `evaluators` are the names that its references may have.
pub(super) fn check(rule: Node<'_>, path: &Path<'_>, evaluators: &[Cow<'_, str>], findings: &mut Findings) {
    let mut reader = serde_json::Deserializer::from_str(rule.text());
    Rule { path, evaluators, is_reference: false, findings }
        .deserialize(&mut reader)
        .expect("the whole document was read before, its parts are JSON");
}

struct Rule<'s> {
    path: &'s Path<'s>,
    evaluators: &'s [Cow<'s, str>],
    /// The value of a `$ref`.
    is_reference: bool,
    findings: &'s mut Findings,
}

impl<'de> DeserializeSeed<'de> for Rule<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Rule<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self { path, evaluators, findings, .. } = self;
        let (mut first, mut count) = (None, 0);
        while let Some(Key(key)) = object.next_key()? {
            let (path, is_reference) = (&path.key(&key), key == "$ref");
            object.next_value_seed(Rule { path, evaluators, is_reference, findings })?;
            first.get_or_insert(key);
            count += 1;
        }
        // An object with several members is a value.
        if let (Some(operator), 1) = (first, count)
            && !OPERATORS.contains(&&*operator)
        {
            let text = format_args!(
                "{} is no operator that all of flagd's providers know: others give everybody the application's default",
                Quoted(&operator)
            );
            findings.warning_once(rule::FLAGD_UNKNOWN_OPERATOR, &path.key(&operator), text);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let Self { path, evaluators, findings, .. } = self;
        for index in 0.. {
            let path = &path.index(index);
            let item = Rule { path, evaluators, is_reference: false, findings };
            if array.next_element_seed(item)?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        if self.is_reference && self.evaluators.iter().all(|name| name != text) {
            let text = format_args!(
                "{} is not in $evaluators, or not behind the evaluator that refers to it: everybody gets the \
                 application's default",
                Quoted(text)
            );
            self.findings.error(rule::FLAGD_UNKNOWN_EVALUATOR, self.path, text);
        }
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}
