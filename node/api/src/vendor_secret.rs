//! The secrets of other products whose form says something about their rights.

/// Stands for the project of an Unleash token that reads several, which it does not name.
pub const SEVERAL_PROJECTS: &str = "[]";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VendorSecret<'a> {
    /// It stands in pages and apps, and Statsig's servers show it no rules.
    StatsigClientKey,
    /// `PROJECT:ENVIRONMENT.HASH`, where `*` stands for all. Frontend and backend tokens look alike.
    UnleashToken { project: &'a str, environment: &'a str },
}

impl<'a> VendorSecret<'a> {
    pub fn of(secret: &'a str) -> Option<Self> {
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "*[]-_.~".contains(it))
        };
        let token =
            secret.split_once(':').and_then(|(project, rest)| Some((project, rest.rsplit_once('.')?.0)));
        match token {
            Some((project, environment)) if is_name(project) && is_name(environment) => {
                Some(Self::UnleashToken { project, environment })
            }
            _ => secret.starts_with("client-").then_some(Self::StatsigClientKey),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_is_read_from_the_secret() {
        let token = |project, environment| Some(VendorSecret::UnleashToken { project, environment });
        for (secret, expected) in [
            ("secret-A1b2C3d4E5f6", None),
            ("user:0123456789abcdef", None),
            ("client-A1b2C3d4E5f6", Some(VendorSecret::StatsigClientKey)),
            ("client-portal:production.0123", token("client-portal", "production")),
            ("[]:pre.live.0123", token("[]", "pre.live")),
            ("*:*.0123", token("*", "*")),
        ] {
            assert_eq!(VendorSecret::of(secret), expected, "{secret}");
        }
    }
}
