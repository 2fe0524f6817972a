//! Stable names that programs compare.

/// Defines a constant for each name, and the list `ALL`. Tests compare that list with the released names.
#[macro_export]
macro_rules! names {
    ($($name:ident = $text:expr;)+) => {
        $(pub const $name: &str = $text;)+

        /// All of them.
        pub const ALL: &[&str] = &[$($name),+];
    };
}
