//! What documents mean: their formats, their objects, and the rules by which the leader judges a write.
//!
//! This crate is internal: its API may change in any release.
//!
//! It has no I/O, clock or randomness. The log applies none of it, so a rule may change without a new state version.
//!
//! A module imports only modules below it in this table.
//!
//! | module | subject |
//! |---|---|
//! | [`lost_stops`] | the stops that a client has, and a restored backup lacks |
//! | [`stop_values`] | the value that a stop gives, if that is known |
//! | [`pins`] | what a write does to pins, and what they do to the write |
//! | [`merge`] | the merge of two people's changes of one object |
//! | [`harmless`] | the proof that a change gives no user anything new but safe values |
//! | [`queued`] | the form in which an edit waits in the queue |
//! | [`mitigation`] | the guess whether a change moves users toward safe values, or takes a flag back |
//! | [`checks`] | the limits on what one publish changes |
//! | [`description`] | one line about the change of an object |
//! | [`edits`] | changes of objects, and the check of their result |
//! | [`rules`] | reads, writes and copies the rules of flags, and makes their sentences |
//! | [`stops`] | makes a flag give one value to all users, and takes that back |
//! | [`formats`] | the descriptor and the validation of each document format |
//! | [`rule_model`] | one model of rules for all formats |
//! | [`objects`] | the gates, flags and other objects in a document: their index, values and payloads |
//! | [`findings`] | what a check reports, and the names of its rules |
//! | [`json`] | reads and edits JSON as text |

#![forbid(unsafe_code)]

pub mod checks;
pub mod description;
pub mod edits;
pub mod findings;
pub mod formats;
pub mod harmless;
pub mod json;
pub mod lost_stops;
pub mod merge;
pub mod mitigation;
pub mod objects;
pub mod pins;
pub mod queued;
pub mod rule_model;
pub mod rules;
pub mod schemas;
pub mod stop_values;
pub mod stops;
