"""Changes a small library in ways that break programs, and in ways that don't."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from check import FLAGS, HERE, Interface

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
]

HARMLESS = [
    ("pub b: u8", "pub b: u8, pub added: u8"),
    ("c: u8", "c: u8, added: u8"),
    ("First", "First, Added"),
    ("#[derive(Clone)]", "#[derive(Clone, Debug)]"),
    ("fn apply(&self);", "fn apply(&self); fn added(&self) {}"),
    ("pub fn run<M: Machine>(_: M)", "pub fn added() {} pub fn run<M>(named: M) where M: Machine"),
    ("pub struct Opaque { c: u8 }", "mod moved { pub struct Opaque { c: u8 } } pub use moved::Opaque;"),
]


def interface(modules: list[str]) -> Interface:
    """One crate for all cases, because rustdoc takes a while to start."""
    source = "".join(f"pub mod case{number} {{ {module} }}" for number, module in enumerate(modules))
    with tempfile.TemporaryDirectory() as folder:
        command = [str(HERE / "rustdoc"), "-", "--edition=2024", "--crate-name=library", "--crate-type=lib"]
        subprocess.run([*command, "-o", folder, *FLAGS], input=source, text=True, check=True)
        return Interface([Path(folder, "library.json")])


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
