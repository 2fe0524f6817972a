//! Converts a flagd flag set from YAML to the JSON that providers read.
//!
//! As in flagd, `on` and `off` are strings, keys become strings, and `<<` merges mappings. Numbers keep their
//! digits. Keys are sorted, so that comments and layout do not change the digest.

use std::collections::{BTreeMap, HashMap};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde_json::value::{RawValue, to_raw_value};

use super::kubernetes;

/// The depth that the cluster accepts. It also bounds the recursion here.
const MAX_LEVELS: usize = 127;

/// Bounds the copies for anchors and aliases, because a few lines can stand for gigabytes. Twice an ordinary document.
const MAX_COPIED_BYTES: usize = 8 << 20;

type Json = Box<RawValue>;
type Mapping = BTreeMap<String, Json>;

/// Whether the text is meant as YAML. The cluster names web pages, Markdown and merge conflicts.
pub(super) fn is_flag_set(path: &str, text: &str) -> bool {
    let has_line = |start| text.lines().any(|line| line.starts_with(start));
    let is_named = path.ends_with(".yaml") || path.ends_with(".yml");
    let is_meant = match text.trim_start().chars().next() {
        None | Some('<' | '`') => false,
        Some('{') => is_named,
        Some(_) => is_named || has_line("flags:") || has_line("apiVersion:"),
    };
    is_meant && !has_line("<<<<<<<")
}

/// Several Kubernetes resources become one of the kind `List`. The error names the line and the cause.
pub(super) fn to_json(text: &str) -> Result<String, String> {
    // Text from web pages has them. YAML reads one as a letter, which moves a key to another level.
    let is_disguised = |line: &str| {
        line.trim_start_matches([' ', '-']).starts_with('\u{a0}')
            || line
                .split_once(':')
                .is_some_and(|(key, value)| !key.contains(['#', '"', '\'']) && value.starts_with('\u{a0}'))
    };
    if let Some(index) = text.lines().position(is_disguised) {
        return Err(format!("line {}: a no-break space stands for a space: replace it", index + 1));
    }
    let mut reader =
        Reader { parser: Parser::new_from_str(text), line: 1, anchors: HashMap::new(), copied_bytes: 0 };
    reader.document().map_err(|cause| format!("line {}: {cause}", reader.line))
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    line: usize,
    anchors: HashMap<usize, Json>,
    copied_bytes: usize,
}

impl<'a> Reader<'a> {
    fn document(&mut self) -> Result<String, String> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                Event::StreamEnd if documents.len() > 1 => return Ok(kubernetes::list(&documents)),
                Event::StreamEnd => {
                    return documents.pop().ok_or_else(|| "the file has no content".to_owned());
                }
                Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
                // The empty document after a final `---`.
                Event::Scalar(text, ..) if text.is_empty() => {}
                event => {
                    let first_line = self.line;
                    documents.push(self.value(event, 0)?.to_string());
                    if let [.., before, last] = &documents[..]
                        && !(kubernetes::is_resource(before) && kubernetes::is_resource(last))
                    {
                        self.line = first_line;
                        return Err("a second document begins: publish one flag set".into());
                    }
                }
            }
        }
    }

    fn next(&mut self) -> Result<Event<'a>, String> {
        let (event, span) = self.parser.next_event().ok_or("the file ends too early")?.map_err(|error| {
            self.line = error.marker().line();
            error.info().to_owned()
        })?;
        self.line = span.start.line();
        Ok(event)
    }

    fn value(&mut self, event: Event<'a>, level: usize) -> Result<Json, String> {
        if level > MAX_LEVELS {
            return Err(format!("it nests over {MAX_LEVELS} levels"));
        }
        let (anchor, json) = match event {
            Event::Alias(anchor) => {
                let json = self.anchors.get(&anchor).ok_or("an alias is inside its own anchor")?.clone();
                return self.count(json);
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) => (anchor, unquoted(&text)?),
            Event::Scalar(text, _, anchor, tag)
                if tag.as_ref().is_none_or(|tag| tag.is_yaml_core_schema() && tag.suffix == "str") =>
            {
                (anchor, json(&text))
            }
            Event::SequenceStart(anchor, None) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        Event::SequenceEnd => break (anchor, json(&items)),
                        event => items.push(self.value(event, level + 1)?),
                    }
                }
            }
            Event::MappingStart(anchor, None) => (anchor, json(&self.mapping(level + 1)?)),
            _ => return Err("`!` begins a tag, which JSON cannot express: write operators as \"!=\"".into()),
        };
        // The parser numbers anchors from 1.
        if anchor > 0 {
            let copy = self.count(json.clone())?;
            self.anchors.insert(anchor, copy);
        }
        Ok(json)
    }

    fn mapping(&mut self, level: usize) -> Result<Mapping, String> {
        let (mut own, mut merged) = (Mapping::new(), Vec::<Mapping>::new());
        loop {
            let (key, style) = match self.next()? {
                // Own keys win, and then those of the earlier merge.
                Event::MappingEnd => return Ok(merged.into_iter().rev().flatten().chain(own).collect()),
                Event::Scalar(key, style, 0, None) => (key.into_owned(), style),
                _ => return Err("a key is not a plain string: put it in quotes".into()),
            };
            if own.contains_key(&key) {
                return Err(format!("\"{key:.60}\" is in this mapping twice"));
            }
            let event = self.next()?;
            let value = self.value(event, level)?;
            if key == "<<" && style == ScalarStyle::Plain {
                let one = serde_json::from_str::<Mapping>(value.get()).map(|one| vec![one]);
                merged.extend(
                    one.or_else(|_| serde_json::from_str(value.get())).map_err(|_| "`<<` takes mappings")?,
                );
            } else {
                own.insert(key, value);
            }
        }
    }

    fn count(&mut self, copy: Json) -> Result<Json, String> {
        self.copied_bytes += copy.get().len();
        if self.copied_bytes > MAX_COPIED_BYTES {
            return Err(format!("its aliases expand to more than {MAX_COPIED_BYTES} bytes"));
        }
        Ok(copy)
    }
}

fn unquoted(text: &str) -> Result<Json, String> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Ok(json(&())),
        "true" | "True" | "TRUE" => Ok(json(&true)),
        "false" | "False" | "FALSE" => Ok(json(&false)),
        // YAML parsers disagree about the other spellings: 010 is 8, 10 or text.
        _ if is_number(text) => RawValue::from_string(text.to_owned())
            .map_err(|_| format!("{text:.60} is ambiguous: write a number as JSON does, or text in quotes")),
        _ => Ok(json(&text)),
    }
}

fn is_number(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits = unsigned.replace('_', "").to_ascii_lowercase();
    let has_radix = |(prefix, radix)| {
        digits.strip_prefix(prefix).is_some_and(|rest| u64::from_str_radix(rest, radix).is_ok())
    };
    unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.')
        && (digits.parse::<f64>().is_ok()
            || matches!(&*digits, ".inf" | ".nan")
            || [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().any(has_radix))
}

fn json(value: &impl serde::Serialize) -> Json {
    to_raw_value(value).expect("all keys are strings")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn yaml_converts_without_changing_values() {
        for (yaml, expected) in [
            ("# ours\r\non: true\r\noff: NO\r\n7: ~\r\n", r#"{"7":null,"off":"NO","on":true}"#),
            (
                "[1.50, 100000000000000000001, 1.2.3, '7', !!str 8, ü]",
                r#"[1.50,100000000000000000001,"1.2.3","7","8","ü"]"#,
            ),
            ("- &a {x: 1, y: 1}\n- {y: 2, <<: [*a, {x: 3, z: 3}]}", r#"[{"x":1,"y":1},{"x":1,"y":2,"z":3}]"#),
            ("---\na: |\n  b\n---\n", r#"{"a":"b\n"}"#),
        ] {
            assert_eq!(to_json(yaml).unwrap(), expected);
        }
    }

    #[test]
    fn yaml_ambiguous_or_unbounded_is_refused() {
        let doubling: String = (1..40).map(|n| format!("- &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
        for (yaml, expected) in [
            ("a: 1\nzip: 01234", "line 2: 01234 is ambiguous"),
            ("a: 1\na: 2", "line 2: \"a\" is in this mapping twice"),
            ("a: 1\n---\nb: 2", "line 3: a second document"),
            ("a: 1\nb: c: d", "line 2: "),
            ("a:\n\u{a0}\u{a0}b: 1", "line 2: a no-break space"),
            ("a:\u{a0}1", "line 1: a no-break space"),
            ("- !=\n", "begins a tag"),
            ("&a [*a]", "its own anchor"),
            (&"- ".repeat(1_000), "127 levels"),
            (&format!("- &a0 x\n{doubling}"), "aliases expand"),
        ] {
            let error = to_json(yaml).unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
