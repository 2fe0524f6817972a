//! Evaluates flags for one user, as the SDKs of each format do.
