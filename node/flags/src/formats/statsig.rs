//! Rules for Statsig projects: "download config specs", version 2.
//!
//! SDKs drop the whole document for a malformed condition, a missing map or a wrongly typed top-level member.
//! They silently drop a malformed gate or config. Both are errors here. The top-level `has_updates`, `time`
//! and `checksum` are not checked, because the server overwrites them.

mod conditions;
mod objects;
mod payload;
mod portability;
mod project;
mod references;
mod rules;
mod stop;
mod values;

use meridian_model::document::Format;

use super::dialect::{Dialect, TopLevel};
use super::shape::{
    ANY, BOOL, Field, Form, I64, NUMBER, OBJECT, Rules, STRING, STRINGS, Shape, U32, U64, optional, required,
};
use super::{Findings, slips};
use crate::findings::rule;
use crate::json::path::Path;
use crate::json::{Kind, Members, Node, find};
use crate::objects::structure::{SharedConditions, Structure};
use crate::objects::{SAFE_VALUE, STOP_RECORD};

/// Headroom for `has_updates`, `time` and `checksum`, which the server adds to a Statsig document. It has slack
/// for one more member, because raising it would make published documents too large to serve.
pub const STATSIG_ENVELOPE_BYTES: usize = 128;

pub(super) static DIALECT: Dialect = Dialect {
    structure: Structure {
        format: Format::Statsig,
        scan: objects::scan,
        // Each download from Statsig has new ones.
        volatile: |_| &["time", "checksum"],
        order: Some(&["time"]),
        conditions: Some(SharedConditions { map: project::CONDITIONS, places: objects::condition_places }),
        stop: &stop::STOPPING,
        target_hint: "name it in `targetAppIDs`",
        payload: payload::payload,
    },
    title: "a Statsig project",
    empty: r#"{"feature_gates":{},"dynamic_configs":{},"layer_configs":{},"condition_map":{},"experiment_to_layer":{}}"#,
    envelope_bytes: STATSIG_ENVELOPE_BYTES,
    check,
    expands: false,
    can_check_apart: |_, _| true,
    top_level: Some(TopLevel {
        names: top_level_names,
        object_parts: &SPEC_PARTS,
        is_object: is_spec,
        maps: "the maps such as \"feature_gates\"",
    }),
    leftovers: objects::left_overrides,
    effect: objects::effect,
    fails_while_off: |index, gate| objects::default_value(index, gate) == "false",
    reports_missing_names: true,
    typed_values: Some(&["*", "*", "defaultValue"]),
    values: values::of_flag,
    may_name_targets: payload::may_name_targets,
    rules: Some(&rules::GRAMMAR),
};

/// The members of a project that applications evaluate.
const SPECS: [&str; 3] = ["feature_gates", "dynamic_configs", "layer_configs"];

/// The members of a spec that make no sense at the top level.
const SPEC_PARTS: [&str; 6] = ["defaultValue", "enabled", "idType", "rules", "salt", "targetAppIDs"];

const RULES: Rules = Rules {
    missing_key: rule::STATSIG_MISSING_KEY,
    wrong_type: rule::STATSIG_WRONG_TYPE,
    out_of_range: rule::STATSIG_OUT_OF_RANGE,
    unknown_value: rule::STATSIG_UNKNOWN_VALUE,
    unknown_key: rule::STATSIG_UNKNOWN_KEY,
    readers: "SDKs",
};

static PROJECT: [Field; 23] = [
    required("feature_gates", Shape::Map(&Shape::Record(&GATE))),
    required("dynamic_configs", Shape::Map(&Shape::Record(&CONFIG))),
    required("layer_configs", Shape::Map(&Shape::Record(&CONFIG))),
    required("condition_map", Shape::Map(&Shape::Record(&CONDITION))),
    required("experiment_to_layer", Shape::Map(&STRING)),
    optional("app_id", ANY),
    optional("auto_capture_settings", Shape::Record(&[required("disabled_events", Shape::Map(&BOOL))])),
    optional("cmab_configs", Shape::Map(&Shape::Record(&BANDIT))),
    optional("company_id", STRING),
    optional("default_environment", STRING),
    optional("diagnostics", Shape::Map(&NUMBER)),
    optional("gcir_config", Shape::Record(&[required("remove_default_value_gates", BOOL)])),
    optional("hashed_sdk_keys_to_app_ids", OBJECT),
    optional("hashed_sdk_keys_to_entities", ANY),
    optional("id_lists", Shape::Map(&BOOL)),
    optional("override_rules", Shape::Map(&Shape::Record(&OVERRIDE_RULE))),
    optional("overrides", Shape::Map(&Shape::List(&Shape::Record(&OVERRIDE)))),
    optional("param_stores", Shape::Map(&Shape::Record(&PARAM_STORE))),
    optional("response_format", STRING),
    optional("sdk_configs", OBJECT),
    optional("sdk_flags", Shape::Map(&BOOL)),
    optional("sdk_keys_to_app_ids", OBJECT),
    optional("session_replay_info", Shape::Record(&SESSION_REPLAY)),
];

static GATE: [Field; 22] = spec(BOOL, Shape::List(&Shape::Record(&GATE_RULE)));
static CONFIG: [Field; 22] = spec(OBJECT, Shape::List(&Shape::Record(&CONFIG_RULE)));

/// A gate, dynamic config, experiment or layer.
const fn spec(value: Shape, rules: Shape) -> [Field; 22] {
    [
        required("type", STRING),
        required("salt", STRING),
        required("enabled", BOOL),
        required("defaultValue", value),
        required("rules", rules),
        required("idType", STRING),
        required("entity", STRING),
        optional("checksum", STRING),
        optional("description", ANY),
        optional("explicitParameters", STRINGS),
        optional("fieldsUsed", STRINGS),
        optional("forwardAllExposures", BOOL),
        optional("hasSharedParams", BOOL),
        optional("isActive", BOOL),
        optional("isDeviceBased", ANY),
        optional("name", ANY),
        optional("sessionUpdateMode", ANY),
        optional("targetAppIDs", STRINGS),
        optional("useNewLayerEval", BOOL),
        optional("version", U32),
        optional(STOP_RECORD, OBJECT),
        optional(SAFE_VALUE, ANY),
    ]
}

static GATE_RULE: [Field; 13] = rule(Shape::Preferably(&[Kind::Bool, Kind::Object]));
static CONFIG_RULE: [Field; 13] = rule(OBJECT);
static OVERRIDE_RULE: [Field; 13] = rule(RETURNABLE);

const fn rule(value: Shape) -> [Field; 13] {
    [
        required("name", STRING),
        required("id", STRING),
        required("passPercentage", Shape::Number(0.0, 100.0)),
        required("returnValue", value),
        required("conditions", STRINGS),
        required("idType", STRING),
        optional("configDelegate", STRING),
        optional("groupName", STRING),
        optional("isDeviceBased", ANY),
        optional("isExperimentGroup", BOOL),
        optional("salt", STRING),
        optional("samplingRate", U64),
        optional("sharedControlExperiments", ANY),
    ]
}

/// The value of a gate or a config.
const RETURNABLE: Shape = Shape::Of(&[Kind::Bool, Kind::Object]);

static CONDITION: [Field; 8] = [
    required("type", Shape::Known(&CONDITION_TYPES)),
    required("idType", STRING),
    optional("additionalValues", Shape::Map(&STRING)),
    optional("checksum", STRING),
    optional("field", STRING),
    optional("isDeviceBased", ANY),
    optional("operator", Shape::Known(&OPERATORS)),
    optional("targetValue", ANY),
];

static CONDITION_TYPES: [&str; 12] = [
    "current_time",
    "environment_field",
    "experiment_group",
    "fail_gate",
    "ip_based",
    "pass_gate",
    "public",
    "target_app",
    "ua_based",
    "unit_id",
    "user_bucket",
    "user_field",
];

static OPERATORS: [&str; 30] = [
    "after",
    "any",
    "any_case_sensitive",
    "array_contains_all",
    "array_contains_any",
    "array_contains_none",
    "before",
    "eq",
    "gt",
    "gte",
    "in_segment_list",
    "lt",
    "lte",
    "neq",
    "none",
    "none_case_sensitive",
    "not_array_contains_all",
    "not_in_segment_list",
    "on",
    "str_contains_any",
    "str_contains_none",
    "str_ends_with_any",
    "str_matches",
    "str_starts_with_any",
    "version_eq",
    "version_gt",
    "version_gte",
    "version_lt",
    "version_lte",
    "version_neq",
];

static PARAM_STORE: [Field; 3] = [
    required("parameters", Shape::Map(&Shape::Tagged("ref_type", &PARAMETERS))),
    optional("targetAppIDs", STRINGS),
    optional("version", U32),
];

static PARAMETERS: [Form; 5] = [
    Form("static", &[required("param_type", STRING), optional("name", ANY), required("value", ANY)]),
    Form(
        "gate",
        &[
            required("param_type", STRING),
            optional("name", ANY),
            required("gate_name", STRING),
            required("pass_value", ANY),
            required("fail_value", ANY),
        ],
    ),
    Form(
        "dynamic_config",
        &[
            required("param_type", STRING),
            optional("name", ANY),
            required("config_name", STRING),
            required("param_name", STRING),
        ],
    ),
    Form(
        "experiment",
        &[
            required("param_type", STRING),
            optional("name", ANY),
            required("experiment_name", STRING),
            required("param_name", STRING),
        ],
    ),
    Form(
        "layer",
        &[
            required("param_type", STRING),
            optional("name", ANY),
            required("layer_name", STRING),
            required("param_name", STRING),
        ],
    ),
];

static OVERRIDE: [Field; 2] = [
    required("new_config_name", STRING),
    required(
        "rules",
        Shape::List(&Shape::Record(&[required("rule_name", STRING), optional("start_time", I64)])),
    ),
];

static BANDIT: [Field; 13] = [
    required("salt", STRING),
    required("defaultValue", RETURNABLE),
    required("idType", STRING),
    required("enabled", BOOL),
    required("version", U32),
    required("sampleRate", NUMBER),
    required("higherIsBetter", BOOL),
    required(
        "groups",
        Shape::List(&Shape::Record(&[
            required("name", STRING),
            required("parameterValues", RETURNABLE),
            required("id", STRING),
        ])),
    ),
    optional(
        "config",
        Shape::Map(&Shape::Record(&[
            required("alpha", NUMBER),
            required("intercept", NUMBER),
            required("records", U64),
            required("weightsNumerical", Shape::Map(&NUMBER)),
            required("weightsCategorical", Shape::Map(&Shape::Map(&NUMBER))),
        ])),
    ),
    optional("targetAppIDs", STRINGS),
    optional("targetingGateName", STRING),
    optional(STOP_RECORD, OBJECT),
    optional(SAFE_VALUE, ANY),
];

static SESSION_REPLAY: [Field; 6] = [
    optional("recording_blocked", BOOL),
    optional("sampling_rate", NUMBER),
    optional("session_recording_event_triggers", Shape::Map(&Shape::Record(&REPLAY_TRIGGER))),
    optional("session_recording_exposure_triggers", Shape::Map(&Shape::Record(&REPLAY_TRIGGER))),
    optional(
        "session_recording_privacy_settings",
        Shape::Record(&[
            required("privacy_mode", STRING),
            optional("blocked_elements", STRINGS),
            optional("masked_elements", STRINGS),
            optional("unmasked_elements", STRINGS),
        ]),
    ),
    optional("targeting_gate", STRING),
];

static REPLAY_TRIGGER: [Field; 3] =
    [optional("passes_sampling", BOOL), optional("sampling_rate", NUMBER), optional("values", STRINGS)];

fn top_level_names() -> Vec<&'static str> {
    PROJECT.iter().map(|field| field.name).collect()
}

/// Whether these are the members of a spec or a store, valid or not. One common word such as `enabled` is not
/// enough.
fn is_spec(members: &Members<'_>) -> bool {
    let has = |key: &str| find(members, key).is_some();
    has("targetAppIDs") || SPEC_PARTS.iter().filter(|key| has(key)).count() > 1
}

fn check(root: Node<'_>, findings: &mut Findings) {
    let members = root.members();
    if find(&members, "feature_gates").is_some_and(|gates| gates.kind() == Kind::Array) {
        let text = format_args!(
            "this is version 1 of Statsig's config specs: download them from /v2/download_config_specs"
        );
        return findings.error(rule::DOCUMENT_OTHER_FORMAT, &Path::Root, text);
    }
    RULES.check(&Shape::Open(&PROJECT), root, &Path::Root, findings);
    slips::check_strays(Format::Statsig, &RULES, &members, findings);
    let project = project::Project::new(&members);
    references::check(&project, findings);
    conditions::check(&project, findings);
    portability::check(&members, findings);
}
