//! The data that each release has recorded in `tests/released`, and the steps that write and check it.

pub(crate) mod checks;
pub(crate) mod named_issuer;
pub(crate) mod record;
pub(crate) mod since_0_2_0;
pub(crate) mod since_0_3_0;
pub(crate) mod since_0_4_0;
pub(crate) mod since_0_5_0;
pub(crate) mod since_0_6_0;
pub(crate) mod since_0_7_0;
pub(crate) mod workbench;
