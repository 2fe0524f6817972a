//! The four operators that flagd adds to JsonLogic. Each gives null for wrong arguments, which selects the default
//! variant. Those of the library give false or fail instead.

use std::borrow::Cow;
use std::sync::LazyLock;

use datalogic_rs::bumpalo::Bump;
use datalogic_rs::operator::EvalContext;
use datalogic_rs::{CustomOperator, DataValue, Engine as Interpreter, EvaluationConfig};
use semver::Version;

use super::cbor;
use super::metering::{self, Metering, charge_print};
use crate::Context;
use crate::budget::Exceeded;

/// The member of a context that flagd fills in.
pub(super) const PROPERTIES: &str = "$flagd";
pub(super) const FLAG_KEY: &str = "flagKey";

// These stand in for operators of the library, which cannot be replaced. A published rule cannot name them.
pub(super) const CAT: &str = "$cat";
pub(super) const EQUAL: &str = "$==";
pub(super) const UNEQUAL: &str = "$!=";

/// What `fractional` hashes. A flag set or a flag chooses with `metadata.fractionalHash`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hashing {
    /// The bytes of a text, as providers did before flagd changed its hash.
    Text,
    /// The CBOR form of any value, as current providers do.
    Cbor,
}

#[derive(Clone, Copy)]
enum Operator {
    Cat,
    Equal,
    Unequal,
    Fractional(Hashing),
    SemVer,
    StartsWith,
    EndsWith,
}

impl Hashing {
    const MEMBER: &str = "fractionalHash";

    pub(super) fn of(metadata: &Context) -> Self {
        if metadata.get(Self::MEMBER).is_none_or(|it| it == "cbor") { Self::Cbor } else { Self::Text }
    }

    /// Both run the same compiled rules, because the library looks up these operators by name.
    pub(super) fn interpreter(self) -> &'static Interpreter {
        static INTERPRETERS: LazyLock<[Interpreter; 2]> = LazyLock::new(|| {
            [Hashing::Text, Hashing::Cbor].map(|hashing| {
                Interpreter::builder()
                    .with_config(EvaluationConfig::default().with_loose_equality_errors(false))
                    // Folding would run loops over literals without a bound on their memory.
                    .with_constant_folding(false)
                    .add_operator(CAT, Operator::Cat)
                    .add_operator(EQUAL, Operator::Equal)
                    .add_operator(UNEQUAL, Operator::Unequal)
                    .add_operator(metering::LOOK_UP, Metering::LookUp)
                    .add_operator(metering::PRINT, Metering::Print)
                    .add_operator(metering::READ, Metering::Read)
                    .add_operator(metering::RESULT, Metering::Result)
                    .add_operator(metering::ROUND, Metering::Round)
                    .add_operator("fractional", Operator::Fractional(hashing))
                    .add_operator("sem_ver", Operator::SemVer)
                    .add_operator("starts_with", Operator::StartsWith)
                    .add_operator("ends_with", Operator::EndsWith)
                    .build()
            })
        });
        &INTERPRETERS[self as usize]
    }

    /// The hash of a user, and the arguments of `fractional` that are buckets.
    fn split<'v, 'a>(
        self,
        arguments: &'v [&'a DataValue<'a>],
        root: &DataValue<'_>,
    ) -> Option<(u32, &'v [&'a DataValue<'a>])> {
        let (first, rest) = arguments.split_first()?;
        let (bytes, buckets): (Cow<'_, [u8]>, _) = match (self, first) {
            (_, DataValue::Array(_)) => {
                let flag_key = root[PROPERTIES][FLAG_KEY].as_str()?;
                let user_key = root["targetingKey"].as_str().filter(|key| !key.is_empty())?;
                let bytes = match self {
                    Self::Text => [flag_key, user_key].concat().into_bytes(),
                    Self::Cbor => {
                        cbor::encode(&DataValue::Array(&[flag_key, user_key].map(DataValue::String)))
                    }
                };
                (bytes.into(), arguments)
            }
            (_, DataValue::Null) => return None,
            (Self::Text, first) => (first.as_str()?.as_bytes().into(), rest),
            (Self::Cbor, first) => (cbor::encode(first).into(), rest),
        };
        Some((murmur3::murmur3_32(&mut &*bytes, 0).ok()?, buckets))
    }
}

impl CustomOperator for Operator {
    fn evaluate<'a>(
        &self,
        arguments: &[&'a DataValue<'a>],
        context: &mut EvalContext<'_, 'a>,
        arena: &'a Bump,
    ) -> datalogic_rs::Result<&'a DataValue<'a>> {
        let texts = || match arguments {
            [text, part] => text.as_str().zip(part.as_str()),
            _ => None,
        };
        let holds = match self {
            Self::Fractional(hashing) => {
                let root = context.root_input();
                // Without a value of its own to hash, `fractional` takes these two.
                let hashed = match arguments.first() {
                    Some(DataValue::Array(_)) | None => [&root["targetingKey"], &root[PROPERTIES][FLAG_KEY]],
                    Some(first) => [*first, &DataValue::Null],
                };
                hashed.into_iter().try_for_each(charge_print)?;
                let split = hashing.split(arguments, root);
                let variant = split.and_then(|(hash, buckets)| fractional(hash, buckets));
                return Ok(variant.unwrap_or(&DataValue::Null));
            }
            Self::Cat => return Ok(arena.alloc(DataValue::String(cat(arguments, arena)?))),
            Self::Equal => equal(arguments),
            Self::Unequal => equal(arguments).map(|is_equal| !is_equal),
            Self::SemVer => sem_ver(arguments),
            Self::StartsWith => texts().map(|(text, part)| text.starts_with(part)),
            Self::EndsWith => texts().map(|(text, part)| text.ends_with(part)),
        };
        Ok(arena.alloc(holds.map_or(DataValue::Null, DataValue::Bool)))
    }
}

/// The library would find an unknown operator only for the users who reach it.
pub(super) fn is_known(operator: &str) -> bool {
    let interpreter = Hashing::Cbor.interpreter();
    interpreter.builtin_operator_names().any(|name| name == operator)
        || interpreter.has_custom_operator(operator) && !operator.starts_with('$')
}

/// For a comparison with null or the empty text. Providers take null for equal to 0 and false, but not to the empty text.
fn equal(arguments: &[&DataValue<'_>]) -> Option<bool> {
    match arguments {
        [DataValue::Null, other] | [other, DataValue::Null] => {
            Some(other.is_null() || other.as_i64() == Some(0) || other.as_bool() == Some(false))
        }
        [left, right] => Some(left == right),
        _ => None,
    }
}

/// Writes a missing attribute as `null`, so that `fractional` gives such users the variant that providers give them.
fn cat<'a>(arguments: &[&DataValue<'_>], arena: &'a Bump) -> Result<&'a str, Exceeded> {
    let mut text = datalogic_rs::bumpalo::collections::String::new_in(arena);
    for argument in arguments {
        charge_print(argument)?;
        let parts = argument.as_array().unwrap_or(std::slice::from_ref(argument));
        for (index, part) in parts.iter().enumerate() {
            text.push_str(if index > 0 { "," } else { "" });
            text.push_str(&text_of(part));
        }
    }
    Ok(text.into_bump_str())
}

/// As JavaScript writes a scalar: `2.0` is `2`. A list or an object must have passed [`charge_print`].
pub(super) fn text_of<'a>(value: &DataValue<'a>) -> Cow<'a, str> {
    match (value.as_str(), value.as_i64()) {
        (Some(text), _) => text.into(),
        (None, Some(whole)) => whole.to_string().into(),
        (None, None) => value.to_string().into(),
    }
}

fn fractional<'a>(hash: u32, buckets: &[&'a DataValue<'a>]) -> Option<&'a DataValue<'a>> {
    // A computed weight may be negative, and then counts as 0.
    let bucket = |bucket: &DataValue<'a>| match bucket.as_array()? {
        [variant] => Some((variant, 1)),
        [variant, weight] => Some((variant, weight.as_i64()?.max(0).unsigned_abs())),
        _ => None,
    };
    let total = buckets.iter().try_fold(0_u64, |total, it| total.checked_add(bucket(it)?.1))?;
    i32::try_from(total).ok()?;
    let position = (u64::from(hash) * total) >> 32;
    let mut end = 0;
    buckets.iter().filter_map(|it| bucket(it)).find_map(|(variant, weight)| {
        end += weight;
        (position < end).then_some(variant)
    })
}

fn sem_ver(arguments: &[&DataValue<'_>]) -> Option<bool> {
    let [left, comparison, right] = arguments else { return None };
    let left = version(left)?;
    let right = version(right)?;
    let order = left.cmp_precedence(&right);
    Some(match comparison.as_str()? {
        "=" => order.is_eq(),
        "!=" => order.is_ne(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        ">=" => order.is_ge(),
        "^" => left.major == right.major,
        "~" => left.major == right.major && left.minor == right.minor,
        _ => return None,
    })
}

/// Also takes `v1.2` and the number 1.2.
fn version(value: &DataValue<'_>) -> Option<Version> {
    if value.is_array() || value.is_object() {
        return None;
    }
    let text = text_of(value);
    let text = text.strip_prefix(['v', 'V']).unwrap_or(&text);
    Version::parse(text).ok().or_else(|| {
        let (major, minor) = text.split_once('.').unwrap_or((text, "0"));
        Version::parse(&format!("{major}.{minor}.0"))
            .ok()
            .filter(|it| it.pre.is_empty() && it.build.is_empty())
    })
}
