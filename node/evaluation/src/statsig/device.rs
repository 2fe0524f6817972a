//! What an SDK says of its device. `node/tests/e2e/statsig_clients/sdks.json` has the metadata of each SDK.

use serde::Deserialize;
use serde_json::Value;

use super::user_agent::{ANDROID, IOS, MAC, NO_VERSION};

const ANDROID_SDK: &str = "android-client";

/// The members of `statsigMetadata` that describe the device.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Device {
    #[serde(rename = "stableID")]
    pub(super) stable_id: Value,
    pub(super) app_version: Value,
    pub(super) locale: Value,
    #[serde(rename = "deviceModel")]
    pub(super) model: Value,
    sdk_type: Value,
    #[serde(rename = "deviceOS")]
    device_os: Value,
    system_name: Value,
    system_version: Value,
    /// Unity's name and version, as in `Android OS 14 / API-34`.
    operating_system: Value,
}

impl Device {
    /// Under the name that Statsig's rules use. `None` in a browser.
    pub(super) fn system_name(&self) -> Option<&str> {
        let named = given(&self.device_os)
            .or_else(|| given(&self.system_name))
            .or_else(|| given(&self.operating_system))
            .or_else(|| (self.sdk_type == ANDROID_SDK).then_some(ANDROID))?;
        Some(match named.split(' ').next()? {
            "iPadOS" | "iPhone" => IOS,
            "macOS" | "Mac" => MAC,
            other => other,
        })
    }

    pub(super) fn system_version(&self) -> Option<&str> {
        let is_version = |word: &&str| word.starts_with(|it: char| it.is_ascii_digit());
        given(&self.system_version).or_else(|| given(&self.operating_system)?.split(' ').find(is_version))
    }

    /// What Statsig's service may take instead of [`Self::system_version`]. Its manual does not say.
    pub(super) fn other_system_version(&self) -> Option<String> {
        match self.system_version() {
            None => Some(NO_VERSION.to_owned()),
            Some(api_level) if self.sdk_type == ANDROID_SDK => android_release(api_level.parse().ok()?),
            Some(_) => None,
        }
    }
}

/// SDKs write an empty text for what they lack.
fn given(member: &Value) -> Option<&str> {
    member.as_str().filter(|text| !text.is_empty())
}

fn android_release(api_level: usize) -> Option<String> {
    const FIRST_LEVEL: usize = 21;
    const RELEASES: [&str; 12] =
        ["5.0", "5.1", "6.0", "7.0", "7.1", "8.0", "8.1", "9", "10", "11", "12", "12"];
    Some(match RELEASES.get(api_level.checked_sub(FIRST_LEVEL)?) {
        Some(release) => (*release).to_owned(),
        // Level 33 is Android 13, and each later release has one level.
        None => (api_level - 20).to_string(),
    })
}
