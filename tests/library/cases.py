"""Changes with known results. They show that the comparison understands the JSON of the installed rustdoc."""

import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from release import Release
from rules import compare

# A type without a public path.
INNER = "mod m { pub struct I; }"

# The released code, today's code, and the changes that must be reported.
CASES = [
    ("pub fn f() {}", "pub fn g() {}", "f() -itself"),
    ("pub fn f() {}", "#[doc(hidden)] pub fn f() {}", "f() -itself"),
    ("#[doc(hidden)] pub fn f() {}", "", ""),
    ("pub fn f(a: u8) {}", "pub fn f(a: u16) {}", "f() ~itself"),
    ("pub fn f<A>(a: A) {}", "pub fn f<A: Send>(a: A) {}", "f() ~itself"),
    ("pub fn f<A: Send>(a: A) {}", "pub const fn f<B>(b: B) where B: Send {}", ""),
    ("pub const fn f() {}", "pub fn f() {}", "f() -(const)"),
    ("pub const A: u8 = 1;", "pub const A: u16 = 1;", "A ~itself"),
    ("pub struct S(u8); impl S { pub fn f(&self) {} }", "pub struct S(u8); impl S { pub fn f(&mut self) {} }", "S ~f()"),
    ("pub struct S(u8); pub fn f(s: S) {}", "pub struct T(u8); pub type S = T; pub fn f(s: T) {}", ""),
    ("pub struct S(u8);", "pub mod m { pub struct T(u8); } pub use m::T as S;", ""),
    ("#[derive(Clone)] pub struct S(u8);", "pub struct S(u8);", "S -impl:std::clone::Clone"),
    ("pub struct S(u8);", "pub struct S(std::sync::mpsc::Receiver<u8>);", "S -impl:std::marker::Sync"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }", "S +b"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, b: u8 }", "S -(exhaustive)"),
    ("pub struct S { pub a: u8, b: u8 }", "pub struct S { pub a: u8, b: u8, pub c: u8 }", ""),
    ("pub enum E { A }", "pub enum E { A, B { a: u8 } }", "E +B"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "E -(exhaustive)"),
    ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }", "E +A.b"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }", ""),
    ("pub trait T {}", "pub trait T { fn f(&self); fn g(&self) {} }", "T +f()"),
    ("", "pub enum E { A }", "E (exhaustive)"),
    ("", "pub struct S { pub a: u8 }", "S (exhaustive)"),
    ("", "#[non_exhaustive] pub enum E { A } #[doc(hidden)] pub struct S { pub a: u8 }", ""),
    ("pub struct S(u8); impl S { #[doc(hidden)] pub fn f() {} }", "pub struct S(u8);", ""),
    ("pub struct S(u8); #[doc(hidden)] impl S { pub const fn f() {} }", "pub struct S(u8);", ""),
    ("pub struct S; impl S { pub fn f() {} }", "pub struct S; impl S { #[doc(hidden)] pub fn f(a: u8) {} }", "S ~f()"),
    ("pub trait T {}", "pub trait T { #[doc(hidden)] fn f(&self); }", "T +f()"),
    ("pub struct S(u8);", f"{INNER} pub struct S(u8); impl S {{ pub fn f(a: m::I) {{}} }}", "S ?f()"),
    ("pub struct S(u8);", f"{INNER} pub struct S(u8); impl S {{ #[doc(hidden)] pub fn f(a: m::I) {{}} }}", ""),
    ("pub struct S(u8);", f"{INNER} pub struct S(u8); impl From<S> for m::I {{ fn from(s: S) -> Self {{ Self }} }}", ""),
]


def check_cases() -> Iterator[tuple[str, list[str]]]:
    """Yields the name of each case, and its complaints."""
    with tempfile.TemporaryDirectory() as work:
        stored = Path(work, "stored")
        Release.describe(describe(Path(work, "released"), 0), Release({}, [])).write(stored)
        changes = compare(Release.read(stored), describe(Path(work, "now"), 1))
    for index, (released, now, expected) in enumerate(CASES):
        module = f"case{index}::"
        found = " ".join(
            " ".join([path.removeprefix(module), *it]) for path, it in changes.items() if it and path.startswith(module)
        )
        yield f"from `{released}` to `{now}`", [] if found == expected else [f"expected `{expected}`, and found `{found}`"]


def describe(folder: Path, side: int) -> Path:
    source = "\n".join(f"pub mod case{index} {{ {case[side]} }}" for index, case in enumerate(CASES))
    command = [Path(__file__).with_name("rustdoc"), "-", "--crate-name=fizz", "--edition=2024", "--out-dir", folder]
    subprocess.run(command, input=source, text=True, check=True)
    return folder
