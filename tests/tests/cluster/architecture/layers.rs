//! The order of the broker's layers and features.

use std::fs;
use std::path::PathBuf;

use tests::binaries::repository;

use super::{product_code, relative, sources};

/// The broker's layers, and the features of two of them, from the bottom up. They are read from
/// the drawing in the manual, which lists them from the top down.
fn order() -> Vec<String> {
    let page = fs::read_to_string(repository().join("docs/architecture.md")).expect("the page");
    let drawing = page.split("```layers\n").nth(1).and_then(|rest| rest.split("```").next());
    let mut order = Vec::new();
    let mut layer = "";
    for line in drawing.expect("a drawing of the layers").lines() {
        let mut words = line.split_whitespace().filter(|word| *word != ">").peekable();
        if !line.starts_with(' ') {
            layer = words.next().expect("a layer");
        }
        if words.peek().is_none() {
            order.push(layer.to_owned());
        }
        order.extend(words.map(|feature| format!("{layer}{feature}")));
    }
    order.reverse();
    order.iter().map(|unit| unit.trim_end_matches('/').replace('/', "::")).collect()
}

/// The paths in a `use` tree: `a::{b, c::d}` has `a::b` and `a::c::d`.
fn expand(tree: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut prefixes = vec![String::new()];
    let mut path = String::new();
    for c in tree.chars().chain([',']).filter(|c| !c.is_whitespace()) {
        let prefix = prefixes.last().expect("balanced braces");
        match c {
            '{' => prefixes.push(format!("{prefix}{}", std::mem::take(&mut path))),
            ',' | '}' => {
                if !path.is_empty() {
                    paths.push(format!("{prefix}{}", std::mem::take(&mut path)));
                }
                prefixes.truncate(prefixes.len() - usize::from(c == '}'));
            }
            c => path.push(c),
        }
    }
    paths
}

/// The paths into the crate that the code of `module` names, in imports or elsewhere.
fn paths_in(code: &str, module: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let code = code.replace("pub(in crate::", "pub(");
    for statement in code.split(';') {
        let words = statement.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
        let is_import = statement.lines().map(str::trim_start).any(|line| {
            line.starts_with("use ") || line.starts_with("pub") && line.contains(" use ")
        });
        match statement.rsplit_once("use ").filter(|_| is_import) {
            Some((_, tree)) => paths.extend(expand(tree)),
            None => paths.extend(words.map(str::to_owned)),
        }
    }
    let absolute = |path: &String| {
        let mut base = module;
        let mut rest = path.strip_prefix("super::")?;
        loop {
            base = base.rsplit_once("::").map_or("", |(parent, _)| parent);
            match rest.strip_prefix("super::") {
                Some(further) => rest = further,
                None => return Some(format!("{base}::{rest}").trim_start_matches(':').to_owned()),
            }
        }
    };
    let in_crate = |path: &String| Some(path.strip_prefix("crate::")?.to_owned());
    paths.iter().filter_map(|path| in_crate(path).or_else(|| absolute(path))).collect()
}

/// The broker's crates, from the bottom up. They name each other's layers as `crate::layer`.
const CRATES: [&str; 3] = ["broker/state", "broker/service", "broker"];

/// The module path and the code of each file of the broker's libraries, without tests.
fn modules() -> Vec<(String, String)> {
    let module = |path: &PathBuf| {
        let file = relative(path);
        let name = file.split_once("/src/")?.1.strip_suffix(".rs")?.trim_end_matches("/mod");
        let layer = name.split('/').next()?;
        if ["lib", "main"].contains(&layer) {
            return None;
        }

        Some((name.replace('/', "::"), product_code(path)?))
    };

    let files: Vec<PathBuf> = CRATES.into_iter().flat_map(sources).collect();
    files.iter().filter_map(module).collect()
}

#[test]
fn paths_are_found_in_every_form() {
    let code = "use crate::{a::B, c::{self, D as E}};\npub(crate) use super::super::f::G;\n\
                fn f() { crate::h::i(super::J, std::k); }";
    let expected = ["a::B", "c::self", "c::DasE", "x::f::G", "h::i", "x::y::J"];
    assert_eq!(paths_in(code, "x::y::z"), expected);
}

#[test]
fn the_broker_imports_only_downwards() {
    let order = order();
    let rank = |path: &str| {
        order.iter().position(|it| format!("{path}::").starts_with(&format!("{it}::")))
    };
    let mut used = vec![false; order.len()];
    let mut wrong = Vec::new();
    for (module, code) in modules() {
        let own = rank(&module).unwrap_or_else(|| panic!("{module} is not in the drawing"));
        // The root of a layer with features ranks above them, and only re-exports their items.
        let has_features = order.iter().any(|it| it.starts_with(&format!("{}::", order[own])));
        assert!(!has_features || module == order[own], "{module} is not in the drawing");
        used[own] = true;
        let paths = paths_in(&code, &module).into_iter();
        let upwards = paths.filter(|path| rank(path).is_none_or(|other| other > own));
        wrong.extend(upwards.map(|path| format!("{module} uses {path}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let unused: Vec<_> = order.iter().zip(used).filter(|(_, used)| !used).collect();
    assert_eq!(unused, []);
}

#[test]
fn no_feature_adds_methods_to_the_shared_types() {
    for (shared, home) in
        [("Broker", "operations::broker"), ("Replica", "replica"), ("View", "replica")]
    {
        for (module, code) in modules().iter().filter(|(module, _)| !module.starts_with(home)) {
            assert!(!code.contains(&format!("impl {shared} {{")), "{module} extends {shared}");
        }
    }
}
