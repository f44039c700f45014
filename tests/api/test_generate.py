"""The generated uses reject each kind of break of a sample crate, and accept compatible changes."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from crates import Crate
from generate import HERE, link, write

SAMPLE = """
mod private { #[derive(Clone)] pub struct Moved; }
pub use private::Moved;
pub mod nested { pub use crate::Moved as Again; }
pub const LIMIT: u32 = 1;
pub type Id = u64;
#[macro_export] macro_rules! nothing { () => {} }
pub struct Request { pub group: String, pub max: u64 }
pub struct Pair(pub u8, pub u8);
#[non_exhaustive] pub struct Options { pub size: usize }
pub struct Client { state: u8 }
impl Client {
    pub const fn new() -> Self { loop {} }
    pub fn name(&self, other: &str) -> &str { loop {} }
    pub async fn send(&self, body: Vec<u8>) -> Result<u64, Error> { loop {} }
    pub fn each<T: Clone>(&self, with: impl Fn(T)) -> impl Iterator<Item = u8> { [].into_iter() }
}
impl From<u8> for Client { fn from(_: u8) -> Self { loop {} } }
pub enum Error { Full, Io(u8), Late { ms: u64 } }
pub enum Code { Ok = 0, Failed = 7 }
#[non_exhaustive] pub enum Kind { Normal }
pub trait Store: Send { fn get(&self) -> u8; fn flush(&mut self, all: bool) {} }
pub fn connect(port: u16) {}
#[doc(hidden)] pub mod internal { pub struct Ticket; pub fn shift(ms: u64) {} }
impl From<internal::Ticket> for Pair { fn from(_: internal::Ticket) -> Self { loop {} } }
"""

BREAKS = {
    "removed function": ("pub fn connect(port: u16) {}", ""),
    "private function": ("pub fn connect", "pub(crate) fn connect"),
    "renamed method": ("fn name", "fn title"),
    "removed re-export": ("pub use crate::Moved as Again;", ""),
    "removed macro": ("#[macro_export]", ""),
    "parameter type": ("port: u16", "port: u32"),
    "new parameter": ("port: u16", "port: u16, tls: bool"),
    "longer lifetime of a parameter": ("other: &str", "other: &'static str"),
    "result of an async method": ("Result<u64, Error>", "Result<u32, Error>"),
    "async method made blocking": ("pub async fn", "pub fn"),
    "method no longer const": ("pub const fn", "pub fn"),
    "receiver": ("name(&self", "name(&mut self"),
    "stricter bound": ("T: Clone", "T: Copy"),
    "opaque result": ("Item = u8", "Item = u16"),
    "type of a constant": ("LIMIT: u32", "LIMIT: u64"),
    "target of an alias": ("Id = u64", "Id = u32"),
    "new public field": ("pub max: u64", "pub max: u64, pub only: bool"),
    "new private field": ("pub max: u64", "pub max: u64, only: bool"),
    "new tuple field": ("pub u8, pub u8", "pub u8, pub u8, pub u8"),
    "field type": ("pub size: usize", "pub size: u64"),
    "struct made non-exhaustive": ("pub struct Request", "#[non_exhaustive] pub struct Request"),
    "new variant": ("Full,", "Full, Closed,"),
    "removed variant": ("Kind { Normal }", "Kind { Fifo }"),
    "new field of a variant": ("ms: u64", "ms: u64, node: u64"),
    "enum made non-exhaustive": ("pub enum Error", "#[non_exhaustive] pub enum Error"),
    "discriminant": ("Failed = 7", "Failed = 8"),
    "new required method": ("fn get(&self) -> u8;", "fn get(&self) -> u8; fn put(&self);"),
    "provided method made required": ("all: bool) {}", "all: bool);"),
    "signature of a provided method": ("flush(&mut self", "flush(&self"),
    "new supertrait": ("Store: Send", "Store: Send + Sync"),
    "removed supertrait": ("Store: Send", "Store"),
    "trait no longer dyn compatible": (
        "fn get(&self) -> u8;",
        "fn get(&self) -> u8; fn any<T>(&self) {}",
    ),
    "removed derive": ("#[derive(Clone)]", ""),
    "removed impl": (
        "From<u8> for Client { fn from(_: u8)",
        "From<i8> for Client { fn from(_: i8)",
    ),
    "lost auto trait": ("state: u8", "state: std::rc::Rc<u8>"),
}

COMPATIBLE = {
    "no change": ("", ""),
    "new function": ("pub fn connect", "pub fn close() {} pub fn connect"),
    "field of a non-exhaustive struct": ("pub size: usize", "pub size: usize, pub more: u8"),
    "field beside a private one": ("state: u8", "state: u8, more: u8"),
    "variant of a non-exhaustive enum": ("Kind { Normal }", "Kind { Normal, Fifo }"),
    "new provided method": ("fn get(&self) -> u8;", "fn get(&self) -> u8; fn put(&self) {}"),
    "removed internal function": ("pub fn shift(ms: u64) {}", ""),
    "field of an internal struct": ("pub struct Ticket;", "pub struct Ticket(u8);"),
    "removed conversion from an internal type": (
        "impl From<internal::Ticket> for Pair { fn from(_: internal::Ticket) -> Self { loop {} } }",
        "",
    ),
    "rename with an alias": (
        "pub struct Request",
        "#[doc(hidden)] pub use Query as Request; pub struct Query",
    ),
}

OPTIONS = ["--edition=2024", "--crate-type=lib", "--cap-lints=allow"]


class GeneratedUses(unittest.TestCase):
    def setUp(self) -> None:
        self.out = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.out / "sample.rs").write_text(SAMPLE)
        subprocess.run(
            [HERE / "rustdoc", *OPTIONS, "-o", self.out, self.out / "sample.rs"],
            cwd=HERE,
            check=True,
        )
        write([Crate(self.out / "sample.json")], self.out / "generated")
        (self.out / "user.rs").write_text(
            'fn value<T>() -> T { loop {} } #[path = "generated/sample.rs"] mod uses;'
        )

    def errors(self, old: str, new: str) -> str:
        """What the compiler says of the uses after this change to the sample."""
        self.assertIn(old, SAMPLE)
        (self.out / "sample.rs").write_text(SAMPLE.replace(old, new, 1))
        rustc = ["rustc", *OPTIONS, "--emit=metadata", f"--out-dir={self.out}"]
        subprocess.run([*rustc, self.out / "sample.rs"], cwd=HERE, check=True)
        user = [*rustc, f"--extern=sample={self.out}/libsample.rmeta", self.out / "user.rs"]
        return subprocess.run(user, cwd=HERE, capture_output=True, text=True, check=False).stderr

    def test_breaks_are_rejected(self) -> None:
        for name, change in BREAKS.items():
            with self.subTest(name):
                self.assertIn("generated/sample.rs", self.errors(*change))

    def test_compatible_changes_are_accepted(self) -> None:
        for name, change in COMPATIBLE.items():
            with self.subTest(name):
                self.assertEqual("", self.errors(*change))


INNER = """
pub mod layer {
    pub struct State { pub size: u8, #[doc(hidden)] pub cache: u8 }
    impl State { pub fn read(&self) {} #[doc(hidden)] pub fn repair(&self) {} }
    pub struct Unexported;
}
"""


class InnerCrates(unittest.TestCase):
    def test_only_exported_items_and_their_visible_members_are_used(self) -> None:
        out = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (out / "inner.rs").write_text(INNER)
        (out / "outer.rs").write_text("pub use inner::layer::State;")
        rustc = ["rustc", *OPTIONS, "--emit=metadata", f"--out-dir={out}", out / "inner.rs"]
        subprocess.run(rustc, cwd=HERE, check=True)

        for name in ("inner", "outer"):
            extern = [f"--extern=inner={out}/libinner.rmeta"] if name == "outer" else []
            environment = {**os.environ, "INNER_CRATES": "inner", "CARGO_CRATE_NAME": name}
            rustdoc = [HERE / "rustdoc", *OPTIONS, *extern, "-o", out, out / f"{name}.rs"]
            subprocess.run(rustdoc, cwd=HERE, env=environment, check=True)
        crates = [Crate(out / "inner.json"), Crate(out / "outer.json")]
        write(link(crates, ["inner"]), out / "generated")

        self.assertEqual(["outer.rs"], [file.name for file in (out / "generated").iterdir()])
        uses = (out / "generated/outer.rs").read_text()
        self.assertIn("<outer::State>::read(", uses)
        self.assertIn("outer::State { size: f0, .. }", uses)
        for private in ("repair", "cache", "Unexported", "inner::"):
            self.assertNotIn(private, uses)
