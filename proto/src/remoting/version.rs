//! The version numbers of classic clients.

/// RocketMQ numbers its versions consecutively, two for each: the snapshot, then the release.
const FIRST_OF_VERSION_4: i32 = 212;
const LAST_OF_VERSION_5: i32 = 611;

/// The RocketMQ 4 or 5 version with this ordinal, such as `5.3.1` or `5.5.0-SNAPSHOT`.
pub fn version_name(ordinal: i32) -> Option<String> {
    (FIRST_OF_VERSION_4..=LAST_OF_VERSION_5).contains(&ordinal).then(|| {
        let nth = (ordinal - FIRST_OF_VERSION_4) / 2;
        let suffix = if ordinal % 2 == 0 { "-SNAPSHOT" } else { "" };
        format!("{}.{}.{}{suffix}", 4 + nth / 100, nth / 10 % 10, nth % 10)
    })
}
