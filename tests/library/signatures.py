"""Writes rustdoc's types as text that stays the same if a parameter is renamed or an alias is used."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from items import Crate, Item


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


@dataclass(frozen=True)
class Scope:
    """The place where types are written. Lifetimes other than `'static` are left out."""

    crate: Crate
    # Returns the name of one of the workspace's types.
    name: Callable[[Item], str]
    # The text for `Self` and for each type parameter.
    parameters: dict[str, str] = field(default_factory=dict)

    def within(self, generics: dict) -> "Scope":
        first = len(self.parameters)
        return self.where({it["name"]: f"T{first + index}" for index, it in enumerate(named_parameters(generics))})

    def where(self, parameters: dict[str, str]) -> "Scope":
        return replace(self, parameters=self.parameters | parameters)

    def generics(self, generics: dict) -> str:
        """Returns the parameters and their bounds, wherever those were written."""
        parameters = named_parameters(generics)
        bounds = {self.parameters[it["name"]]: it["kind"].get("type", {}).get("bounds", []) for it in parameters}
        for predicate in generics["where_predicates"]:
            if bound := predicate.get("bound_predicate"):
                subject = self.type(bound["type"])
                bounds[subject] = bounds.get(subject, []) + bound["bounds"]
        return angled([f"{subject}: {self.bounds(it)}".removesuffix(": ") for subject, it in sorted(bounds.items())])

    def bounds(self, bounds: list[dict]) -> str:
        traits = {
            ("?" if trait["modifier"] == "maybe" else "") + self.path(trait["trait"])
            for bound in bounds
            if (trait := bound.get("trait_bound"))
        }
        return " + ".join(sorted(traits) + ["'static"] * ({"outlives": "'static"} in bounds))

    def function(self, function: dict) -> str:
        scope = self.within(function["generics"])
        words = [word for word in ("async", "unsafe") if function["header"][f"is_{word}"]]
        return " ".join([*words, "fn"]) + scope.generics(function["generics"]) + scope.signature(function["sig"])

    def signature(self, signature: dict) -> str:
        inputs = [("self: " if name == "self" else "") + self.type(type) for name, type in signature["inputs"]]
        return self.call(inputs, signature["output"])

    def call(self, inputs: list[str], output: dict | None) -> str:
        return f"({', '.join(inputs)})" + (f" -> {self.type(output)}" if output else "")

    def type(self, type: dict) -> str:
        ((kind, it),) = type.items()
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic":
                return self.parameters.get(it, it)
            case "primitive":
                return it
            case "tuple":
                return f"({', '.join(map(self.type, it))})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {self.parameters.get(it['len'], it['len'])}]"
            case "borrowed_ref":
                return "&" + "'static " * (it["lifetime"] == "'static") + "mut " * it["is_mutable"] + self.type(it["type"])
            case "raw_pointer":
                return ("*mut " if it["is_mutable"] else "*const ") + self.type(it["type"])
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                return "dyn " + " + ".join(sorted(self.path(trait["trait"]) for trait in it["traits"]))
            case "function_pointer":
                return f"fn{self.signature(it['sig'])}"
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}"
        raise ValueError(f"rustdoc wrote a type of the kind `{kind}`; add it to {__file__}")

    def path(self, path: dict) -> str:
        if path["args"] and (call := path["args"].get("parenthesized")):
            return self.path(path | {"args": None}) + self.call([self.type(it) for it in call["inputs"]], call["output"])
        arguments = self.arguments(path["args"]["angle_bracketed"]) if path["args"] else []
        item = self.crate.find(path["id"])
        if item is None:
            return self.crate.foreign_path(path["id"]) + angled(arguments)
        if item.kind != "type_alias":
            return self.name(item) + angled(arguments)
        alias = Scope(item.crate, self.name)
        for index, it in enumerate(named_parameters(item.inner["generics"])):
            text = arguments[index] if index < len(arguments) else alias.type(it["kind"]["type"]["default"])
            alias = alias.where({it["name"]: text})
        return alias.type(item.inner["type"])

    def arguments(self, arguments: dict) -> list[str]:
        texts = [self.term(it) for it in arguments["args"] if "lifetime" not in it]
        for it in arguments["constraints"]:
            if term := it["binding"].get("equality"):
                texts.append(f"{it['name']} = {self.term(term)}")
            else:
                texts.append(f"{it['name']}: {self.bounds(it['binding']['constraint'])}")
        return texts

    def term(self, term: dict) -> str:
        ((kind, it),) = term.items()
        return self.type(it) if kind == "type" else self.parameters.get(it["expr"], it["expr"])


def named_parameters(generics: dict) -> list[dict]:
    """Returns the parameters except lifetimes and those that stand for an `impl Trait` argument."""
    return [it for it in generics["params"] if "lifetime" not in it["kind"] and not it["name"].startswith("impl ")]
