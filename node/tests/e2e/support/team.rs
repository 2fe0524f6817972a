//! Two publishers and an admin who share one environment of plain JSON.

use std::sync::OnceLock;

use serde_json::{Value, json};

use super::{Cluster, CommandOutput, Process, file, meridian_with};

pub(crate) struct Team {
    pub(crate) admin: Operator,
    pub(crate) ann: Operator,
    pub(crate) bob: Operator,
}

/// A publisher sees only the team's project. In its command lines, `ENV` stands for the team's environment.
pub(crate) struct Operator {
    endpoint: &'static str,
    token: String,
    environment: String,
}

impl Team {
    /// Version 1 is [`Team::document`] with the price 10 and the title 1. The operators are `PROJECT-ann` and
    /// `PROJECT-bob`. The policy `slow` has stages that only [`Team::finish_rollout`] ends.
    pub(crate) fn new(project: &str) -> Self {
        static CLUSTER: OnceLock<Cluster> = OnceLock::new();
        let cluster = CLUSTER.get_or_init(|| {
            let cluster = Cluster::start(&["--regions", "solo"]);
            cluster.meridian(&["rollout", "policy", "set", "slow", "--stages", "solo", "--bake", "1h"]).ok();
            cluster
        });
        let environment = cluster.environment(project);
        let operator = |token: &str| Operator {
            endpoint: cluster.solo(),
            token: token.trim().to_owned(),
            environment: environment.clone(),
        };
        let admin = operator(&cluster.operator_token);
        let publisher = |name| {
            operator(
                &admin
                    .run(&format!("operator create {project}-{name} --role publisher --project {project}"))
                    .ok(),
            )
        };
        let team = Self { ann: publisher("ann"), bob: publisher("bob"), admin };
        team.ann.publish(10, 1, "").ok();
        team
    }

    /// Like [`Team::new`], under the policy `slow`.
    pub(crate) fn staged(project: &str) -> Self {
        let team = Self::new(project);
        team.admin.run("rollout use ENV slow").ok();
        team
    }

    /// A further operator, from the arguments of `operator create`.
    pub(crate) fn operator(&self, arguments: &str) -> Operator {
        let token = self.admin.run(&format!("operator create {arguments}")).ok().trim().to_owned();
        Operator { token, environment: self.admin.environment.clone(), ..self.admin }
    }

    pub(crate) fn document(price: u64, title: u64) -> Value {
        json!({"banner": {"enabled": false}, "cart": {"enabled": true}, "shop": {"price": price, "title": title}})
    }

    /// The newest document, because the only region is in the first stage.
    pub(crate) fn served(&self) -> Value {
        serde_json::from_str(&self.admin.run("get ENV").ok()).unwrap()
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

    pub(crate) fn finish_rollout(&self) {
        for stage in 1..=2 {
            self.admin.run(&format!("rollout advance ENV --stage {stage} --reason fine")).ok();
        }
    }
}

impl Operator {
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        meridian_with(
            &self.variables(),
            &Vec::from_iter(line.replace("ENV", &self.environment).split_whitespace()),
        )
    }

    pub(crate) fn start(&self, line: &str) -> Process {
        Process::start_with(&self.variables(), line.replace("ENV", &self.environment).split_whitespace())
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --output json")).json()
    }

    /// Runs a line in which `FILE` has this content.
    pub(crate) fn with_file(&self, line: &str, content: &Value) -> CommandOutput {
        let file = file(content.to_string());
        let line = line.replace("ENV", &self.environment);
        let path = file.path().to_str().unwrap();
        let words = line.split_whitespace().map(|word| if word == "FILE" { path } else { word });
        meridian_with(&self.variables(), &Vec::from_iter(words))
    }

    pub(crate) fn publish(&self, price: u64, title: u64, options: &str) -> CommandOutput {
        self.with_file(&format!("publish ENV FILE --format json {options}"), &Team::document(price, title))
    }

    fn variables(&self) -> [(&str, &str); 2] {
        [("MERIDIAN_ENDPOINTS", self.endpoint), ("MERIDIAN_TOKEN", &self.token)]
    }
}
