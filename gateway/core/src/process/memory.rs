//! Fits the default sizes of caches and buffers to the memory limit of a container or a unit.
//!
//! The defaults need about 1 GiB when all are full. Below that limit they shrink in proportion.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use proto::units::{format_size, parse_size};

use super::layers::{Assignment, Values};

const MIB: u64 = 1 << 20;
/// From this limit on, nothing shrinks.
const FULL_SIZE_LIMIT: u64 = 1024 * MIB;
/// No setting shrinks below this, which is the size of the largest request.
const MIN_SETTING: u64 = 16 * MIB;
const ORIGIN: &str = "the memory limit";

static LIMIT: LazyLock<Option<u64>> = LazyLock::new(|| {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(&groups, Path::new("/sys/fs/cgroup"))
});

/// The size of a cache that has no setting, in whole MiB.
pub fn fit_cache(bytes: usize) -> usize {
    let fitted = shrink(bytes as u64, *LIMIT).max(MIB);
    usize::try_from(fitted).unwrap_or(bytes)
}

/// The smaller values for those of `keys` that have their default, and a warning for each that was
/// set too high. `values` has all settings, and `origins` those that were set.
pub fn fit_settings(
    keys: &[&str],
    values: &Values,
    origins: &BTreeMap<String, String>,
) -> (Vec<Assignment>, Vec<String>) {
    match *LIMIT {
        Some(limit) => fit_settings_to(limit, keys, values, origins),
        None => Default::default(),
    }
}

fn fit_settings_to(
    limit: u64,
    keys: &[&str],
    values: &Values,
    origins: &BTreeMap<String, String>,
) -> (Vec<Assignment>, Vec<String>) {
    let mut lowered = Vec::new();
    let mut warnings = Vec::new();

    for &key in keys {
        let bytes = parse_size(&values[key]).expect("sizes are validated when they are loaded");
        let fitted = shrink(bytes, Some(limit)).max(MIN_SETTING);

        match origins.get(key) {
            Some(origin) if bytes > limit / 2 => warnings.push(format!(
                "{key} = {} (set in {origin}) is more than half of the memory limit of {} MiB; \
                 the kernel may kill this process under load",
                values[key],
                limit / MIB
            )),
            None if fitted < bytes => lowered.push(Assignment {
                key: key.to_owned(),
                value: format_size(fitted),
                origin: ORIGIN.to_owned(),
            }),
            Some(_) | None => {}
        }
    }
    (lowered, warnings)
}

fn shrink(bytes: u64, limit: Option<u64>) -> u64 {
    match limit {
        Some(limit) if limit < FULL_SIZE_LIMIT => bytes / MIB * limit / FULL_SIZE_LIMIT * MIB,
        _ => bytes,
    }
}

/// The lowest limit of the process's cgroup and its ancestors. `groups` is `/proc/self/cgroup`.
fn lowest_limit(groups: &str, mount: &Path) -> Option<u64> {
    let files = groups.lines().flat_map(|line| limit_files(line, mount));

    // A file is missing, or says "max", where there is no limit.
    files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

fn limit_files(line: &str, mount: &Path) -> Vec<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
        return Vec::new();
    };
    let (root, names): (PathBuf, &[&str]) = match controllers {
        "" => (mount.to_owned(), &["memory.max", "memory.high"]),
        "memory" => (mount.join("memory"), &["memory.limit_in_bytes"]),
        _ => return Vec::new(),
    };

    // The root counts too: a container without a cgroup namespace has its own group mounted there.
    let mut files = Vec::new();
    for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
        files.extend(names.iter().map(|name| root.join(ancestor).join(name)));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_of(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = mount.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        lowest_limit(groups, mount.path())
    }

    #[test]
    fn the_lowest_limit_of_either_cgroup_version_counts() {
        let nested =
            [("a/b/memory.max", "max\n"), ("a/memory.max", "9\n"), ("c/memory.max", "1\n")];
        let docker = [("memory/memory.limit_in_bytes", "5\n")];

        assert_eq!(limit_of("0::/a/b\n", &nested), Some(9));
        assert_eq!(limit_of("0::/\n", &[("memory.max", "8\n"), ("memory.high", "7\n")]), Some(7));
        assert_eq!(limit_of("5:cpu:/x\n4:memory:/docker/id\n", &docker), Some(5));
        assert_eq!(limit_of("0::/\n", &[("memory.max", "max\n")]), None);
    }

    #[test]
    fn defaults_shrink_and_settings_stay() {
        let sizes = [("large", "256MiB"), ("small", "32MiB"), ("set", "200MiB")];
        let values = sizes.map(|(key, size)| (key.to_owned(), size.to_owned())).into();
        let origins = [("set".to_owned(), "--set".to_owned())].into();
        let fit = |limit| fit_settings_to(limit, &["large", "small", "set"], &values, &origins);

        let (lowered, warnings) = fit(256 * MIB);
        let lowered: Vec<_> = lowered.iter().map(|setting| setting.value.as_str()).collect();
        assert_eq!(lowered, ["64MiB", "16MiB"]);
        assert!(warnings.len() == 1 && warnings[0].starts_with("set = 200MiB"), "{warnings:?}");

        let (lowered, warnings) = fit(FULL_SIZE_LIMIT);
        assert!(lowered.is_empty() && warnings.is_empty());
    }
}
