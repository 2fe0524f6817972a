//! Keeps the JSON Schemas of an environment. Only the leader reads them (ADR 0063).

use std::sync::Arc;

use super::{Changes, Directory, State};
use crate::audit::action;
use crate::facts::SchemaChange;
use crate::ids::EnvironmentRef;
use crate::row::RowKey;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    pub text: Arc<str>,
    pub time_ms: u64,
    /// From the counter of the environment's pins. A write that was checked before it is stale.
    pub(crate) number: u64,
}

impl Directory {
    /// By the id of their flag, which is empty for the whole document.
    pub fn schemas(&self, at: &EnvironmentRef) -> impl Iterator<Item = (&str, &Schema)> + use<'_> {
        let at = at.clone();
        let rows =
            self.schemas.range((at.clone(), String::new())..).take_while(move |((own, _), _)| *own == at);
        rows.map(|((_, id), schema)| (&**id, schema))
    }
}

impl State {
    pub(super) fn change_schema(
        &mut self,
        at: &EnvironmentRef,
        change: SchemaChange,
        time_ms: u64,
        changes: &mut Changes,
    ) {
        let SchemaChange { id, text } = change;
        let key = RowKey::Schema(at.clone(), id.clone());
        let subject = if id.is_empty() { "the document" } else { &id }.to_owned();
        let Some(text) = text else {
            changes.audit(action::REMOVE_SCHEMA, at, subject);
            return self.remove_row(key, changes);
        };
        changes.audit(action::SET_SCHEMA, at, subject);
        let schema = Schema { text: text.into(), time_ms, number: self.next_number(at, changes) };
        self.edit_row(key, changes, |directory| directory.schemas.insert_mut((at.clone(), id), schema));
    }
}
