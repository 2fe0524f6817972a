//! `meridian pin`.

pub(crate) mod view;
