//! The serving state and health of a node, and the supervision of its tasks.

pub mod health;
pub mod serving_state;
