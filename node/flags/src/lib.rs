//! What documents mean: their formats, their objects, and the rules by which the leader judges a write.
//!
//! This crate is internal: its API may change in any release.
//!
//! It has no I/O, clock or randomness. The log applies none of it, so a rule may change without a new state version.
//!
//! | module | subject |
//! |---|---|
//! | [`formats`] | validation rules, one file per document format |
//! | [`objects`] | the gates, flags and other objects in a document: their index, and changes of them |
//! | [`rules`] | the rules of flags in one model for all formats, and their sentences |
//! | [`description`] | one line about the change of an object |
//! | [`checks`] | the limits on what one publish changes |
//! | [`retreat`] | whether a change only moves users toward safe values |
//! | [`pins`] | what a write does to pins, and what they do to the write |

#![forbid(unsafe_code)]

pub mod checks;
pub mod description;
pub mod formats;
pub mod objects;
pub mod pins;
pub mod retreat;
pub mod rules;
