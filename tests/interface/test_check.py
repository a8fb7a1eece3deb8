"""Changes a small library in ways that break programs, and in ways that don't."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from check import FLAGS, HERE, INNER, Interface

LIBRARY = """
#[derive(Clone)] pub struct Closed { pub a: u8 }
#[non_exhaustive] pub struct Open { pub b: u8 }
pub struct Opaque { c: u8 }
pub enum Choice { One, Two { d: u8 } }
#[non_exhaustive] pub enum Growing { First }
pub trait Machine { fn apply(&self); fn sync(&self) {} }
impl Opaque { pub const fn get(&self, by: u8) -> u8 { by } }
pub fn run<M: Machine>(_: M) {}
pub mod again { pub use super::Closed; }
pub fn pick(_: Choice) {}
#[doc(hidden)] pub mod model { pub enum Choice { Three } pub struct Inside; }
"""

BREAKS = [
    ("Closed", "pub a: u8", "pub a: u8, pub added: u8"),
    ("Closed", "pub a: u8", "pub a: u8, private: u8"),
    ("Closed", "#[derive(Clone)]", ""),
    ("Closed", "#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]"),
    ("Open.b", "pub b: u8", "pub b: u16"),
    ("Opaque", "c: u8", "c: std::rc::Rc<u8>"),
    ("Choice", "One,", "One, Added,"),
    ("Choice::Two", "d: u8", "d: u8, added: u8"),
    ("Growing::First", "First", "Renamed"),
    ("Machine", "fn apply(&self);", "fn apply(&self); fn added(&self);"),
    ("Machine", "fn sync(&self) {}", "fn sync(&self);"),
    ("Opaque::get", "const fn", "fn"),
    ("Opaque::get", "get(&self", "get(&mut self"),
    ("run", "M: Machine", "M: Machine + Send"),
    ("again::Closed", "pub use super::Closed;", "pub struct Closed;"),
    ("pick", "_: Choice", "_: model::Choice"),
]

# Additions, and what rustdoc shows of them.
ADDITIONS = [
    ("pub fn added() {}", ["added"]),
    ("pub struct Added { pub e: u8 }", ["Added", "Added.e"]),
    ("impl Opaque { pub fn added() {} }", ["Opaque::added"]),
    ("#[doc(hidden)] mod more { impl super::Opaque { pub fn added() {} } }", ["Opaque::added"]),
    ("impl From<u8> for Opaque { fn from(c: u8) -> Self { Self { c } } }", ["Opaque: impl From<u8>"]),
    ("pub use Closed as Shut;", ["Shut"]),
    ("pub use model::Inside;", ["Inside"]),
    ("pub use std::rc::Rc;", ["Rc"]),
    ("mod more { #[doc(hidden)] pub fn added() {} } #[doc(inline)] pub use more::added;", ["added"]),
    ("mod more { #[doc(hidden)] pub fn added() {} } pub use more::added;", []),
    ("#[doc(hidden)] pub use Closed as Shut;", []),
    ("#[doc(hidden)] pub fn added() {}", []),
    ("#[doc(hidden)] pub mod more { pub fn added() {} }", []),
    ("#[doc(hidden)] impl Opaque { pub fn added() {} }", []),
    ("impl From<model::Inside> for Opaque { fn from(_: model::Inside) -> Self { Self { c: 0 } } }", []),
    ("pub(crate) fn added() {}", []),
]
EXTENDED = [LIBRARY + addition for addition, _ in ADDITIONS]

HARMLESS = [
    ("pub b: u8", "pub b: u8, pub added: u8"),
    ("c: u8", "c: u8, added: u8"),
    ("First", "First, Added"),
    ("#[derive(Clone)]", "#[derive(Clone, Debug)]"),
    ("fn apply(&self);", "fn apply(&self); fn added(&self) {}"),
    ("pub fn run<M: Machine>(_: M)", "pub fn added() {} pub fn run<M>(named: M) where M: Machine"),
    ("pub struct Opaque { c: u8 }", "mod moved { pub struct Opaque { c: u8 } } pub use moved::Opaque;"),
]


def interface(modules: list[str], crate: str = "library") -> Interface:
    """One crate for all cases, because rustdoc takes a while to start."""
    source = "".join(f"pub mod case{number} {{ {module} }}" for number, module in enumerate(modules))
    with tempfile.TemporaryDirectory() as folder:
        command = [str(HERE / "rustdoc"), "-", "--edition=2024", f"--crate-name={crate}", "--crate-type=lib"]
        subprocess.run([*command, "-o", folder, "--cap-lints=allow", *FLAGS], input=source, text=True, check=True)
        return Interface([Path(folder, f"{crate}.json")])


def broken_paths(changes: list[tuple[str, str]]) -> list[str]:
    assert all(old in LIBRARY for old, _ in changes)
    released = interface([LIBRARY] * len(changes)).listing()
    changed = interface([LIBRARY.replace(old, new) for old, new in changes])
    return [it.split()[0] for it in changed.breaks(released)]


class Changes(unittest.TestCase):
    def test_breaking_change_is_reported_at_its_path(self) -> None:
        expected = [f"library::case{number}::{path}" for number, (path, _, _) in enumerate(BREAKS)]
        self.assertCountEqual(broken_paths([(old, new) for _, old, new in BREAKS]), expected)

    def test_addition_or_move_passes(self) -> None:
        self.assertEqual(broken_paths(HARMLESS), [])


class Wall(unittest.TestCase):
    def test_shown_addition_to_inner_crate_is_reported(self) -> None:
        crate = INNER + "part"
        released = interface([LIBRARY] * len(ADDITIONS), crate).shown
        expected = [f"{crate}::case{number}::{it}" for number, (_, shown) in enumerate(ADDITIONS) for it in shown]
        self.assertCountEqual(interface(EXTENDED, crate).leaks(released), expected)

    def test_release_promises_only_shown_items_of_library(self) -> None:
        before, after = interface([LIBRARY] * len(ADDITIONS)), interface(EXTENDED)
        self.assertEqual(list(after.leaks(before.listing())), [])
        expected = [f"library::case{number}::{it}" for number, (_, shown) in enumerate(ADDITIONS) for it in shown]
        self.assertCountEqual(
            after.listing().keys() - before.listing().keys(), [it for it in expected if " " not in it]
        )
        self.assertEqual(interface(EXTENDED, INNER + "part").listing(), {})
