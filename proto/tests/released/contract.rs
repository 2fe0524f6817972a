//! Checks that no released field, value or method is removed or changed, because other versions depend on
//! them.

use std::collections::BTreeSet;

use meridian_proto::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released.txt");

/// One line per field, enum value and method.
fn contract() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
    // Vendored contracts are not ours to guard.
    for file in set.file.iter().filter(|file| file.package().starts_with("meridian.")) {
        let package = file.package();
        file.message_type.iter().for_each(|message| of_message(package, message, &mut lines));
        file.enum_type.iter().for_each(|values| of_enum(package, values, &mut lines));
        for service in &file.service {
            lines.extend(service.method.iter().map(|method| {
                let stream = |is: bool| if is { "stream " } else { "" };
                format!(
                    "{package}.{}/{} {}{} -> {}{}",
                    service.name(),
                    method.name(),
                    stream(method.client_streaming()),
                    method.input_type(),
                    stream(method.server_streaming()),
                    method.output_type()
                )
            }));
        }
    }
    lines
}

fn of_message(scope: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let scope = format!("{scope}.{}", message.name());
    for field in &message.field {
        let kind = match field.type_name() {
            "" => field.r#type().as_str_name(),
            name => name,
        };
        let (name, number) = (field.name(), field.number());
        let repeated = if field.label().as_str_name() == "LABEL_REPEATED" { "repeated " } else { "" };
        lines.insert(format!("{scope}.{name} {number} {repeated}{kind}"));
        // Neither shows on the wire, but both change the meaning. Without `optional` a sender omits 0, and a
        // field of a `oneof` displaces the others.
        if field.proto3_optional() {
            lines.insert(format!("{scope}.{name} optional"));
        } else if let Some(oneof) = field.oneof_index {
            let oneof = usize::try_from(oneof).unwrap();
            lines.insert(format!("{scope}.{name} in oneof {}", message.oneof_decl[oneof].name()));
        }
    }
    message.nested_type.iter().for_each(|message| of_message(&scope, message, lines));
    message.enum_type.iter().for_each(|values| of_enum(&scope, values, lines));
}

fn of_enum(scope: &str, values: &EnumDescriptorProto, lines: &mut BTreeSet<String>) {
    let name = values.name();
    lines.extend(
        values.value.iter().map(|value| format!("{scope}.{name}.{} {}", value.name(), value.number())),
    );
}

#[test]
fn released_contract_is_unchanged() {
    let released = std::fs::read_to_string(RELEASED).unwrap();
    let contract = contract();
    let lines: BTreeSet<&str> = released.lines().collect();
    let gone: Vec<&&str> = lines.iter().filter(|line| !contract.contains(**line)).collect();
    let names: BTreeSet<&str> = lines.iter().map(|line| name(line)).collect();
    let new = contract.iter().filter(|line| !lines.contains(line.as_str()));
    let other: Vec<&String> = new.filter(|line| names.contains(name(line))).collect();
    assert!(
        lines.len() > 500 && gone.is_empty() && other.is_empty(),
        "nodes or clients of other versions need {gone:#?}, and do not expect {other:#?}"
    );
}

fn name(line: &str) -> &str {
    line.split(' ').next().unwrap()
}

#[test]
#[ignore = "adds the contract of this version, for `just release-formats`"]
fn write_the_contract_of_this_version() {
    let mut lines = contract();
    lines.extend(std::fs::read_to_string(RELEASED).unwrap().lines().map(str::to_owned));
    std::fs::write(RELEASED, Vec::from_iter(lines).join("\n") + "\n").unwrap();
}
