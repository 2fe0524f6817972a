//! Two publishers who share a [`Fixture`] with a document of plain JSON.

use std::ops::Deref;

use serde_json::{Value, json};

use super::CommandOutput;
use super::fixture::{Fixture, Operator};

pub(crate) struct Team {
    fixture: Fixture,
    pub(crate) ann: Operator,
    pub(crate) bob: Operator,
}

impl Deref for Team {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.fixture
    }
}

impl Team {
    /// Version 1 is [`Team::document`] with the price 10 and the title 1. The operators are `PROJECT-ann` and
    /// `PROJECT-bob`, who see only this project.
    pub(crate) fn new(project: &str) -> Self {
        let fixture = Fixture::empty(project);
        let publisher =
            |name| fixture.operator(&format!("{project}-{name} --role publisher --project {project}"));
        let team = Self { ann: publisher("ann"), bob: publisher("bob"), fixture };
        team.ann.publish(10, 1, "").ok();
        team
    }

    /// Like [`Team::new`], under the policy `slow`.
    pub(crate) fn staged(project: &str) -> Self {
        let team = Self::new(project);
        team.admin.run("rollout use ENV slow").ok();
        team
    }

    pub(crate) fn document(price: u64, title: u64) -> Value {
        json!({"banner": {"enabled": false}, "cart": {"enabled": true}, "shop": {"price": price, "title": title}})
    }

    /// Whether the cart is on, and the price.
    pub(crate) fn cart_and_price(&self) -> (bool, u64) {
        let served = self.served();
        (served["cart"]["enabled"].as_bool().unwrap(), served["shop"]["price"].as_u64().unwrap())
    }

    /// The id and the cause of each pin.
    pub(crate) fn pins(&self) -> Vec<String> {
        let listed = self.ann.json("pin list ENV");
        let pin = |pin: &Value| format!("{} {}", pin["id"].as_str().unwrap(), pin["cause"].as_str().unwrap());
        listed["pins"].as_array().unwrap().iter().map(pin).collect()
    }
}

impl Operator {
    pub(crate) fn publish(&self, price: u64, title: u64, options: &str) -> CommandOutput {
        self.with_file(&format!("publish ENV FILE --format json {options}"), &Team::document(price, title))
    }
}
