//! Small documents of each format. They draw on few names and values, so that flags often meet a namesake, change their
//! type, go, come back, or have the very value of a stop.

use fastrand::Rng;
use meridian_model::Format;

/// What operators name with `--value`. A flag refuses most of them.
pub(super) const VALUES: [&str; 6] = ["true", "false", "on", "off", r#"{"mb":25}"#, r#"{"mb":0}"#];

const GATE: &str = r#"{"type":"feature_gate","entity":"feature_gate","salt":"<s|t>","enabled":<true|true|false>,
    "defaultValue":<false|false|true>,"idType":"userID","rules":[<|RULE"returnValue":true}>]
    <|,"targetAppIDs":["<web|api>"]><||,"meridianSafeValue":<true|false>>}"#;
const CONFIG: &str = r#"{"type":"dynamic_config","entity":<"dynamic_config"|"experiment","isActive":<true|false>>,"salt":"s",
    "enabled":<true|true|false>,"defaultValue":{"mb":<0|25|25,"px":1>},"idType":"userID",
    "rules":[<|RULE"returnValue":{"mb":9}}>]<||,"meridianSafeValue":{"mb":25}>}"#;
const RULE: &str =
    r#"{"name":"r","id":"r","salt":"r","passPercentage":<5|100>,"conditions":["all"],"idType":"userID","#;
const STATSIG: &str = r#"{"feature_gates":{"<a|a|a|b>":GATE},"dynamic_configs":{"<a|c|c|c>":CONFIG},"layer_configs":{},
    "experiment_to_layer":{},"condition_map":{"all":{"type":"public","idType":"userID"}}}"#;

const FLAG: &str = r#"{"state":"<ENABLED|ENABLED|DISABLED>","defaultVariant":"<on|off>",
    "variants":{<"on":true,"off":false|"on":true,"off":false|"on":false,"off":true|"on":"new","off":"<old|older>">}
    <|,"targeting":<{}|{"if":[true,"<on|off>"]}>|,"targeting":<{"fractional":[["on",<5|50>],["off",50]]}|{"if":[{"var":"x"},"on"]}>>
    <||,"metadata":{"flagSetId":"<web|api>"}><||,"meridianSafeValue":"<on|off>">}"#;
const FLAGD: &str = r#"{"flags":{"<a|a|a|b>":FLAG<|,"c":FLAG>}}"#;

const FEATURE: &str = r#""enabled":<true|true|false><|,"project":"<web|api>"><|,"type":"kill-switch">,
    "strategies":[<|{"name":"default","constraints":[],"parameters":{}}|{"name":"default","segments":[1]}|
    {"name":"flexibleRollout","parameters":{"rollout":"<5|100>","groupId":"g","stickiness":"default"}}>]"#;
const UNLEASH: &str = r#"{"version":2,"segments":[{"id":1,"constraints":[]}],
    "features":[{"name":"<a|a|a|b>",FEATURE}<|,{"name":"c",FEATURE}>]}"#;

const SWITCH: &str =
    r#"<true|true|false|{"enabled":<true|false>,"b":<true|false><|||,"meridianSafeValue":true>}>"#;
const ITEM: &str = r#"{<"name":"a"|"name":"a"|"key":"k","name":"<a|title>"|"id":<"b"|7>|"share":5>,"os":"<ios|web>"<|,"tier":"<x|y>">,
    "<enabled|retry>":<true|false>}"#;
const PLAIN: &str = r#"{<|"t":<SWITCH|SWITCH|1>,>"m":<{"a":SWITCH,"c":1}|{"c":<1|SWITCH>,"a":<SWITCH|{"share":5}>}|{"a.b":true<|,"a":SWITCH>}|1>
    <|,"l":[ITEM]|,"l":[ITEM,ITEM]|,"l":[ITEM, ITEM]>}"#;

pub(super) fn document(format: Format, random: &mut Rng) -> String {
    let template = match format {
        Format::Statsig => STATSIG.replace("GATE", GATE).replace("CONFIG", CONFIG).replace("RULE", RULE),
        Format::Flagd => FLAGD.replace("FLAG", FLAG),
        Format::Unleash => UNLEASH.replace("FEATURE", FEATURE),
        _ => PLAIN.replace("SWITCH", SWITCH).replace("ITEM", ITEM),
    };
    choose(&mut template.chars(), random)
}

/// Takes one choice of each `<a|b>`.
pub(super) fn choose(template: &mut std::str::Chars<'_>, random: &mut Rng) -> String {
    let mut choices = Vec::new();
    let mut text = String::new();
    loop {
        match template.next() {
            Some('<') => text += &choose(template, random),
            Some('|') => choices.push(std::mem::take(&mut text)),
            Some('>') | None => break,
            Some(other) => text.push(other),
        }
    }
    choices.push(text);
    random.choice(choices).unwrap()
}
