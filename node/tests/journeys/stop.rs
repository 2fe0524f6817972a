//! An operator stops a flag during an incident, and resumes it afterwards.

use crate::support::Team;

#[test]
fn stopped_flag_stays_off_through_a_publish_until_it_is_resumed() {
    let team = Team::new("incident");
    team.ann.run("flag stop ENV cart --now --reason INC-812").ok();
    assert_eq!(team.cart_and_price(), (false, 10));

    // Bob's file still has the cart on.
    team.bob.publish(20, 1, "").ok();
    assert_eq!(team.cart_and_price(), (false, 20));

    team.ann.run("flag resume ENV cart --now --reason fixed").ok();
    assert_eq!(team.served(), Team::document(20, 1));
}
