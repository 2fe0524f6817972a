//! A credential that is hidden in logs.

use std::fmt;

/// An operator token or an SDK key. `Debug` hides it, and it has no `Display`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Returns the secret. The caller must keep it out of logs.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Without what a file adds around it: a line end, spaces, or the byte order mark of a Windows editor.
    pub fn trimmed(&self) -> &str {
        self.0.trim_start_matches('\u{feff}').trim()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_hidden_in_debug() {
        let shown = format!("{:?}", Some(Secret::from("secret-visible")));
        assert_eq!(shown, "Some(Secret(hidden))");
    }
}
