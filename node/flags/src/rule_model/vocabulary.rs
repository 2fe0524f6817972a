//! What people may call the attributes of a user, and what each format's rules call them.
//!
//! New conditions, new percentages and trials all resolve their names here, so a trial cannot confirm a rule that no
//! SDK applies.

use crate::json::path::Quoted;

/// Stands for the user's id in every format.
pub const ID: &str = "id";

#[derive(Debug)]
pub struct Vocabulary {
    pub user_id: &'static str,
    /// Other vendors' names for the id. As attributes, they would match nobody.
    pub(crate) foreign_ids: &'static [&'static str],
    /// The members of a user under which SDKs take further attributes. Rules name these without the prefix.
    pub(crate) custom_prefixes: &'static [&'static str],
    /// The prefix of a user's further ids, if a percentage can only go by those.
    pub(crate) further_ids: Option<&'static str>,
    /// The texts that a list needs in order to match true and false from every SDK.
    pub(crate) booleans: &'static [[&'static str; 2]],
}

impl Vocabulary {
    /// The name that rules use for an attribute.
    pub fn attribute<'a>(&self, name: &'a str) -> Result<&'a str, String> {
        if name == ID {
            Ok(self.user_id)
        } else if self.foreign_ids.contains(&name) {
            let own = self.user_id;
            Err(format!("this format does not call the user's id {name}: write {ID} or {own}"))
        } else {
            Ok(self.custom(name).unwrap_or(name))
        }
    }

    /// The name that a percentage uses for what it goes by. `members` are the attributes that every user may have.
    pub(crate) fn unit<'a>(&self, name: &'a str, members: &[&str]) -> Result<&'a str, String> {
        let attribute = self.attribute(name)?;
        match self.further_ids {
            Some(prefix) if attribute != self.user_id => {
                if self.custom(name).is_some() || members.contains(&name) {
                    let name = Quoted(name);
                    return Err(format!(
                        "a percentage cannot go by the attribute {name} in this format: name an id, as in {prefix}company"
                    ));
                }
                Ok(name.strip_prefix(prefix).unwrap_or(name))
            }
            _ => Ok(attribute),
        }
    }

    /// The texts with which a list matches this value, if it is a boolean in any case.
    pub(crate) fn spellings(&self, value: &str) -> impl Iterator<Item = &'static str> {
        self.booleans.as_flattened().iter().copied().filter(move |it| it.eq_ignore_ascii_case(value))
    }

    fn custom<'a>(&self, name: &'a str) -> Option<&'a str> {
        self.custom_prefixes.iter().find_map(|prefix| name.strip_prefix(prefix))
    }
}
