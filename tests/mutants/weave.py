"""Mutant schemata: rewrites Rust so that one build has all mutants, each behind a call of `switch.rs`."""

import re
from collections import Counter
from dataclasses import dataclass

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

SHIFTED = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}
NEUTRAL = {"&&": "true", "||": "false"}
EFFECTS = {"call_expression", "try_expression", "assignment_expression", "compound_assignment_expr"}
JUMPS = {"return_expression", "continue_expression", "break_expression"}
# Assertions, the hooks of the model checker, and texts for people are not the protocol.
EXEMPT_FUNCTIONS = re.compile(r".*check_invariants|fingerprint|hash|forget_time|normalize_.*|fmt")
QUOTE_LENGTH_MAX = 90


@dataclass(frozen=True)
class Mutant:
    number: int
    file: str
    line: int
    # Has neither number nor line, so that it stays the same when other code changes.
    name: str


class Weaver:
    """Weaves one file, and appends its mutants to those of the earlier files."""

    def __init__(self, file: str, source: bytes, mutants: list[Mutant], unviable: set[str]) -> None:
        self.file = file
        self.source = source
        self.mutants = mutants
        self.unviable = unviable
        self.names: Counter[str] = Counter()

    def weave(self) -> bytes:
        root = Parser(Language(tree_sitter_rust.language())).parse(self.source).root_node
        if root.has_error:
            raise SystemExit(f"cannot parse {self.file}")
        return self.rewrite(root, None).encode()

    def rewrite(self, node: Node, function: str | None) -> str:
        if is_exempt(node):
            return text(node)
        if node.type == "function_item":
            function = field(node, "name")
        parts = [self.rewrite(child, function) for child in node.children]
        code = self.join(node, parts)
        if function is None:
            return code
        if node.type == "function_item" and (code != text(node) or not code.startswith("pub const")):
            # The switch is read at run time, also on behalf of a caller. Tests need the public constructors.
            return code.replace("const fn ", "fn ", 1)
        if (comparison := operator(node)) in SHIFTED:
            pick = self.add(node, function, "shift", f"*a {comparison} *b", f"*a {SHIFTED[comparison]} *b")
            code = f"(match (&({parts[0]}), &({parts[-1]})) {{ (a, b) => {pick} }})"
        if bound := clamping_method(node):
            code = self.unclamp(node, function, bound, parts)
        if operator(node) in ("+", "-") and field(node, "right") == "1":
            counts = self.add(node, function, "unstep", "true", "false")
            code = code if counts == "true" else f"({parts[0]} {operator(node)} if {counts} {{ 1 }} else {{ 0 }})"
        if neutral := neutral_value(node):
            code = self.add(node, function, "drop", code, neutral)
        if is_deletable(node):
            runs = self.add(node, function, "delete", "true", "false")
            code = code if runs == "true" else f"if {runs} {{ {code} }}"
        return code

    def unclamp(self, node: Node, function: str, bound: str, parts: list[str]) -> str:
        """The call of `min` or `max`, which the mutant replaces by its receiver."""
        skips = self.add(node, function, "unclamp", "false", "a != clamped")
        if skips == "false":
            return self.join(node, parts)
        receiver = parts[0].removesuffix(bound).rstrip().removesuffix(".")
        argument = parts[1][1:-1].rstrip().removesuffix(",")
        choice = f"let clamped = Ord::{bound}(a, b); if {skips} {{ a }} else {{ clamped }}"
        return f"(match ({receiver}, {argument}) {{ (a, b) => {{ {choice} }} }})"

    def join(self, node: Node, parts: list[str]) -> str:
        """The text of the node, with these parts in place of its children."""
        code, end = "", node.start_byte
        for child, part in zip(node.children, parts, strict=True):
            code += self.source[end : child.start_byte].decode() + part
            end = child.end_byte
        return code + self.source[end : node.end_byte].decode()

    def add(self, node: Node, function: str, change: str, original: str, mutated: str) -> str:
        """Records a mutant, and returns the expression that switches to it if it is viable."""
        name = f"{self.file} {function}: {change} `{quote(node)}`"
        self.names[name] += 1
        if self.names[name] > 1:
            name += f" #{self.names[name]}"
        number = len(self.mutants)
        line = self.source.count(b"\n", 0, node.start_byte) + 1
        self.mutants.append(Mutant(number, self.file, line, name))
        return original if name in self.unviable else f"crate::switch::pick({number}, {original}, {mutated})"


def is_exempt(node: Node) -> bool:
    match node.type:
        case "function_item":
            return EXEMPT_FUNCTIONS.fullmatch(field(node, "name")) is not None
        case "mod_item":
            return field(node, "name") == "tests"
        case _:
            return node.type in ("const_item", "line_comment", "block_comment")


def clamping_method(node: Node) -> str | None:
    """`min` or `max`, for a call such as `a.min(b)`. Those of iterators have no argument."""
    callee, arguments = node.child_by_field_name("function"), node.child_by_field_name("arguments")
    if callee is None or arguments is None or arguments.named_child_count != 1:
        return None
    return method if (method := field(callee, "field")) in ("min", "max") else None


def neutral_value(node: Node) -> str | None:
    """For one condition in a chain of `&&` or `||`, the value with which it has no effect."""
    if node.parent is None or not node.is_named or node.type == "let_condition":
        return None
    chain = "&&" if node.parent.type == "let_chain" else operator(node.parent)
    return None if operator(node) == chain else NEUTRAL.get(chain)


def is_deletable(node: Node) -> bool:
    if node.type != "expression_statement" or "check_invariants" in text(node):
        return False
    kind = node.children[0].type
    # Elsewhere, the types may rely on the jump.
    owner = node.parent.parent if node.parent else None
    is_guard = owner is not None and owner.type == "if_expression" and not field(owner, "alternative")
    return kind in EFFECTS or (kind in JUMPS and is_guard)


def quote(node: Node) -> str:
    """The code in one line, however it is wrapped. A jump comes with its condition, to tell it from others."""
    code = text(node).removesuffix(";")
    if node.children and node.children[0].type in JUMPS and node.parent and node.parent.parent:
        code = f"{code.split()[0]} if {field(node.parent.parent, 'condition')}"
    code = " ".join(re.sub(r"\n\s*\.", ".", code).split())
    return code if len(code) <= QUOTE_LENGTH_MAX else code[:QUOTE_LENGTH_MAX] + "…"


def operator(node: Node) -> str:
    return field(node, "operator") if node.type == "binary_expression" else ""


def field(node: Node, name: str) -> str:
    child = node.child_by_field_name(name)
    return text(child) if child else ""


def text(node: Node) -> str:
    return (node.text or b"").decode()
