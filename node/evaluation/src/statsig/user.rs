//! A user of Statsig's SDKs, and what a request says beside the user.

use std::cell::OnceCell;
use std::net::IpAddr;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::device::Device;
use super::operand::text;
use super::user_agent::UserAgent;

pub(super) const USER_ID: &str = "userID";

/// The members of a user that conditions read. SDKs find them in any letter case.
pub(super) const MEMBERS: [&str; 7] =
    [USER_ID, "appVersion", "country", "email", "ip", "locale", "userAgent"];

const STABLE_ID: &str = "stableID";

/// The name of an attribute or of an id.
pub(super) struct Field {
    pub(super) name: String,
    pub(super) lower_case: String,
    /// The member that it names, also with an underscore as in `user_id`.
    pub(super) member: Option<&'static str>,
}

/// A user as the SDKs write it. A member of another type than the SDKs' counts as missing.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct User(pub(super) Map<String, Value>);

/// Gives `None` for an address in no country.
pub type CountryOf<'a> = &'a dyn Fn(IpAddr) -> Result<Option<String>, UnknownCountry>;

/// What a node knows of a request's sender.
#[derive(Clone, Copy, Default)]
pub struct Visit<'a> {
    pub address: Option<IpAddr>,
    pub user_agent: Option<&'a str>,
    /// What a trusted proxy says of the sender.
    pub country: Option<&'a str>,
    /// The operator's table of countries.
    pub country_of: Option<CountryOf<'a>>,
}

/// The user with all that can be inferred. Each lookup happens once.
pub(super) struct ResolvedUser<'a> {
    pub(super) user: &'a User,
    device: &'a Device,
    visit: Visit<'a>,
    user_agent: OnceCell<Option<UserAgent>>,
    country: OnceCell<Result<Value, UnknownCountry>>,
}

/// The node has no source for the country of the user's address.
#[derive(Clone, Copy, Debug)]
pub struct UnknownCountry;

impl Field {
    pub(super) fn new(name: String) -> Self {
        let lower_case = name.to_lowercase();
        let joined = match &*lower_case {
            "user_id" | "app_version" | "user_agent" => &lower_case.replace('_', ""),
            _ => &lower_case,
        };
        let member = MEMBERS.into_iter().find(|member| member.eq_ignore_ascii_case(joined));
        Self { name, lower_case, member }
    }

    pub(super) fn of_id_type(id_type: Option<String>) -> Self {
        Self::new(id_type.unwrap_or_else(|| USER_ID.to_owned()))
    }

    pub(super) fn is_user_id(&self) -> bool {
        self.lower_case == "userid"
    }

    pub(super) fn is_country(&self) -> bool {
        self.name == "country"
    }

    /// The names under which it is found among a user's own attributes or ids, in their order.
    pub(super) fn spellings(&self) -> [&str; 2] {
        [&self.name, &self.lower_case]
    }

    fn find_in<'a>(&self, map: Option<&'a Value>) -> Option<&'a Value> {
        self.spellings().into_iter().find_map(|name| map?.get(name))
    }
}

impl User {
    fn member(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| text(value).is_some_and(|text| !text.is_empty()))
    }

    /// A custom attribute comes after the member of its name, but before a member that it names with an underscore.
    pub(super) fn get(&self, field: &Field) -> Option<&Value> {
        let own =
            || field.find_in(self.0.get("custom")).or_else(|| field.find_in(self.0.get("privateAttributes")));
        match field.member {
            None => own(),
            Some(member) if field.lower_case.contains('_') => own().or_else(|| self.0.get(member)),
            Some(member) => self.member(member).or_else(own),
        }
    }

    fn get_member(&self, member: &str) -> Option<&Value> {
        self.get(&Field::new(member.to_owned()))
    }
}

impl<'a> ResolvedUser<'a> {
    pub(super) fn new(user: &'a User, device: &'a Device, visit: Visit<'a>) -> Self {
        Self { user, device, visit, user_agent: OnceCell::new(), country: OnceCell::new() }
    }

    /// The user's own value comes first.
    pub(super) fn field(&self, field: &Field) -> Option<Value> {
        let inferred = || match field.member.unwrap_or(&field.lower_case) {
            "appVersion" => Some(self.device.app_version.clone()),
            "locale" => Some(self.device.locale.clone()),
            "ip" => Some(self.visit.address?.to_canonical().to_string().into()),
            "userAgent" => Some(self.visit.user_agent?.into()),
            // Statsig's manual lets the user of a client SDK have these three members.
            "device_model" | "devicemodel" => {
                Some(self.user.member("deviceModel").unwrap_or(&self.device.model).clone())
            }
            "os_name" | "osname" => self.user.member("deviceOS").cloned(),
            "browser_name" | "browsername" => self.user.member("browserName").cloned(),
            _ => None,
        };
        self.user.get(field).cloned().or_else(inferred)
    }

    /// The device's stable id stands in for a missing `userID`, because all anonymous users would otherwise fall
    /// into one bucket.
    pub(super) fn unit_id(&self, id_type: &Field) -> &'a Value {
        let custom_ids = self.user.0.get("customIDs");
        let own_stable_id = || custom_ids?.get(STABLE_ID);
        if id_type.is_user_id() {
            let has_stable_id = !self.device.stable_id.is_null();
            return match self.user.member(USER_ID) {
                Some(id) => id,
                None if has_stable_id => own_stable_id().unwrap_or(&self.device.stable_id),
                None => self.user.0.get(USER_ID).unwrap_or(&Value::Null),
            };
        }
        match id_type.find_in(custom_ids) {
            Some(id) => id,
            None if id_type.lower_case == "stableid" => &self.device.stable_id,
            None => &Value::Null,
        }
    }

    pub(super) fn environment(&self, field: &Field, default_tier: &'a Value) -> &'a Value {
        let own = self.user.0.get("statsigEnvironment").and_then(|it| it.get(&field.name));
        own.unwrap_or(if field.lower_case == "tier" { default_tier } else { &Value::Null })
    }

    /// An app names its system itself, because its user agent is that of a library.
    fn is_app(&self) -> bool {
        self.device.system_name().is_some() && self.user.get_member("userAgent").is_none()
    }

    /// A second value that Statsig's service may take for what [`Self::of_user_agent`] gives.
    pub(super) fn other_reading(&self, field: &Field) -> Option<Value> {
        let is_version = matches!(&*field.lower_case, "os_version" | "osversion");
        if !is_version || !self.is_app() || self.user.get(field).is_some() {
            return None;
        }
        self.device.other_system_version().map(Value::from)
    }

    pub(super) fn of_user_agent(&self, field: &Field) -> Value {
        let parsed = || {
            let parse = || UserAgent::parse(&text(&self.field(&Field::new("userAgent".to_owned()))?)?);
            self.user_agent.get_or_init(parse).as_ref()
        };
        match &*field.lower_case {
            "os_name" | "osname" if self.is_app() => self.device.system_name().into(),
            "os_version" | "osversion" if self.is_app() => self.device.system_version().into(),
            "os_name" | "osname" => parsed().map(|it| &*it.system.name).into(),
            "os_version" | "osversion" => parsed().map(|it| &*it.system.version).into(),
            "browser_name" | "browsername" => parsed().map(|it| &*it.browser.name).into(),
            "browser_version" | "browserversion" => parsed().map(|it| &*it.browser.version).into(),
            _ => Value::Null,
        }
    }

    /// A proxy's word counts only for the sender's address, and not for one that the user names.
    pub(super) fn country(&self) -> Result<Value, UnknownCountry> {
        let look_up = || {
            let address = match (self.user.get_member("ip"), self.visit.country) {
                (None, Some(country)) => return Ok(country.into()),
                (None, None) => self.visit.address,
                (Some(named), _) => named.as_str().and_then(|named| named.parse().ok()),
            };
            let Some(address) = address else { return Ok(Value::Null) };
            Ok(self.visit.country_of.ok_or(UnknownCountry)?(address)?.into())
        };
        self.country.get_or_init(look_up).clone()
    }
}
