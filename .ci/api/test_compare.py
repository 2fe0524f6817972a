"""Changes a small library on purpose, because a new rustdoc could otherwise make the comparison blind."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from compare import decode, encode, problems
from surface import Surface, read

RELEASED = """
pub mod limits {
    mod private { pub struct Moved; }
    pub use private::Moved;
    #[derive(Debug)] pub struct Gate(u8);
    impl Gate { pub fn enter(&self, peer: u32) -> bool { true } }
    pub struct Sink { pub url: String, }
    pub enum Failure { TooLarge, }
    pub trait Store { fn get(&self); }
    // more
}
"""

# The text, its replacement, and the first lines of the problems.
CHANGES = [
    ("pub use private::Moved;", "", ["GONE Moved"]),
    ("pub fn enter", "pub(crate) fn enter", ["GONE Gate::enter"]),
    ("peer: u32", "peer: u32, class: u8", ["CHANGED Gate::enter"]),
    ("peer: u32", "peer: u64", ["CHANGED Gate::enter"]),
    ("bool { true }", "u8 { 1 }", ["CHANGED Gate::enter"]),
    ("#[derive(Debug)]", "", ["CHANGED Gate"]),
    ("Gate(u8)", "Gate(std::rc::Rc<u8>)", ["CHANGED Gate"]),
    ("pub url: String,", "", ["CHANGED Sink", "GONE Sink::url"]),
    ("String,", "String, bytes: u64", ["CHANGED Sink"]),
    ("TooLarge,", "TooLarge, Late", ["CHANGED Failure", "NEW Failure::Late"]),
    ("TooLarge,", "TooLarge { max: u8 }", ["CHANGED Failure::TooLarge", "NEW Failure::TooLarge::max"]),
    ("fn get(&self);", "fn get(&self); fn put(&self);", ["CHANGED Store", "NEW Store::put"]),
    ("// more", "pub fn helper() {}", ["NEW helper"]),
    ("// more", "#[doc(hidden)] pub fn helper() {}", []),
    ("pub fn enter", "#[deprecated] pub fn enter", []),
    ("peer", "address", []),
    ("private", "elsewhere", []),
]


def surface_of(source: str) -> Surface:
    with tempfile.TemporaryDirectory() as directory:

        def run(command: str, crate: str, text: str) -> None:
            line = f"{command} - --crate-name {crate} --crate-type lib --edition 2024 --cap-lints allow --out-dir ."
            subprocess.run(line.split(), input=text, text=True, cwd=directory, check=True)

        rustdoc = "rustdoc -Z unstable-options --output-format json"
        run("rustc --emit metadata", "inner", source)
        run(rustdoc, "inner", source)
        run(f"{rustdoc} --extern inner=libinner.rmeta", "meridian", "pub use inner::limits::*;")
        return read(Path(directory), ["meridian"])


class Comparison(unittest.TestCase):
    def test_change_behind_a_reexport_is_reported_only_if_users_see_it(self) -> None:
        released = decode(encode(surface_of(RELEASED)))
        for old, new, expected in CHANGES:
            with self.subTest(old=old, new=new):
                self.assertIn(old, RELEASED)
                found = problems(released, surface_of(RELEASED.replace(old, new)))
                self.assertEqual([it.splitlines()[0].replace("meridian::", "") for it in found], expected)

    def test_client_may_grow(self) -> None:
        self.assertEqual(problems({}, {"meridian_client::helper": {"fn()"}}), [])
