//! The HTTP routes that the program adds to those of `serve` and `control`: the admin listener, and the embedded documents.

pub mod admin;
pub(crate) mod openapi;
pub mod runbooks;
