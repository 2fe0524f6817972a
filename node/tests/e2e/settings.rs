//! The safe value of a new flag, and the list that shows it.

use crate::support::Fixture;

#[test]
fn setting_has_only_the_safe_value_that_somebody_declares() {
    for (format, field, safe) in [("flagd", "", "50"), ("statsig", "--field mb", r#"{"mb":50}"#)] {
        let at = Fixture::empty(&format!("settings-{format}"));
        at.run(&format!("flag create ENV plain --format {format} --value 100 {field}")).ok();
        at.run(&format!("flag create ENV limit --value 100 --safe-value 50 {field}")).ok();
        at.says("flag list ENV", 0, &["needs a value", &format!("gives {safe}")]);
        at.says("flag rule list ENV limit", 0, &[&format!("Its safe value is {safe}.")]);
        at.run("flag stop ENV plain").fails(1, &["cannot be stopped without a value"]);
        assert_eq!(at.admin.json("flag stop ENV limit")["stops"][0]["gives"], safe);
    }
}

#[test]
fn safe_value_names_a_variant_or_a_position_of_the_switch() {
    let at = Fixture::empty("safe-variants");
    for (name, options, gives) in [
        ("first", "--variants old=acme,new=fast", r#""acme""#),
        ("second", "--variants old=acme,new=fast --safe-value new", r#""fast""#),
        ("brake", "--safe-value on", "true"),
    ] {
        at.run(&format!("flag create ENV {name} --format flagd {options}")).ok();
        assert_eq!(at.admin.json(&format!("flag stop ENV {name}"))["stops"][0]["gives"], gives);
    }
    at.run("flag create ENV a --variants old=acme,new=fast --safe-value odl").fails(2, &["name old or new"]);
    at.run("flag create ENV b --value 5 --safe-value none").fails(5, &["write a number"]);
}
