"""Writes rustdoc's types as Rust, without aliases, parameter names and named lifetimes."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from .build import Json
from .crates import Item


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(filter(None, parts))
    return text and f"<{text}>"


@dataclass
class Printer:
    """`bound` gives the values of `Self` and of the parameters of an alias."""

    item: Item
    bound: dict[str, str] = field(default_factory=dict)

    def type(self, type: Json) -> str:
        match type:
            case None:
                return "()"
            case {"primitive": name} | {"generic": name}:
                return self.bound.get(name, str(name))
            case {"resolved_path": path}:
                return self.path(path)
            case {"tuple": types}:
                return f"({', '.join(map(self.type, types))})"
            case {"slice": inner}:
                return f"[{self.type(inner)}]"
            case {"array": {"type": inner, "len": length}}:
                return f"[{self.type(inner)}; {length}]"
            case {"borrowed_ref": {"type": inner, "is_mutable": mutable, "lifetime": lifetime}}:
                static = "'static " * (lifetime == "'static")
                return f"&{static}{'mut ' * mutable}{self.type(inner)}"
            case {"raw_pointer": {"type": inner, "is_mutable": mutable}}:
                return f"*{'mut' if mutable else 'const'} {self.type(inner)}"
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits}}:
                return "dyn " + " + ".join(sorted(self.path(it["trait"]) for it in traits))
            case {"function_pointer": {"sig": signature}}:
                return f"fn{self.signature(signature)}"
            case {"qualified_path": {"self_type": owner, "name": name, "args": arguments}}:
                return f"<{self.type(owner)}>::{name}{angled(self.arguments(arguments))}"
        raise NotImplementedError(f"rustdoc's JSON has an unknown type: {type}")

    def path(self, path: Json) -> str:
        item, arguments = self.item.get(path["id"]), self.arguments(path["args"])
        if item.kind != "type_alias":
            return item.workspace.name(item) + angled(arguments)
        printer = Printer(item)
        parameters = [it for it in item.inner["generics"]["params"] if "type" in it["kind"]]
        for at, it in enumerate(parameters):
            default = it["kind"]["type"]["default"]
            printer.bound[it["name"]] = arguments[at] if arguments[at:] else printer.type(default)
        return printer.type(item.inner["type"])

    def arguments(self, arguments: Json) -> list[str]:
        match arguments:
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                return [f"{self.type({'tuple': inputs})} -> {self.type(output)}"]
            case {"angle_bracketed": {"args": values, "constraints": constraints}}:
                given = [self.term(it) for it in values if "lifetime" not in it]
                return given + [f"{it['name']}: {self.term(it['binding'])}" for it in constraints]
        return []

    def term(self, term: Json) -> str:
        match term:
            case {"const": value} | {"constant": value}:
                return str(value["expr"])
            case {"equality": inner}:
                return self.term(inner)
            case {"constraint": bounds}:
                return self.bounds(bounds)
        return self.type(term["type"])

    def bounds(self, bounds: Json) -> str:
        traits = (it["trait_bound"] for it in bounds if "trait_bound" in it)
        names = ["?" * (it["modifier"] == "maybe") + self.path(it["trait"]) for it in traits]
        return " + ".join(sorted(names + ["'static"] * ({"outlives": "'static"} in bounds)))

    def generics(self, generics: Json) -> str:
        """Merges `where` clauses into the parameters. One with a default may be added freely."""
        bounds: dict[str, Json] = {}
        for parameter in generics["params"]:
            [(kind, it)] = parameter["kind"].items()
            if kind != "lifetime" and not it.get("is_synthetic") and not it["default"]:
                bounds[parameter["name"]] = it.get("bounds", [])
        for clause in generics["where_predicates"]:
            if it := clause.get("bound_predicate"):
                name = self.type(it["type"])
                bounds[name] = bounds.get(name, []) + it["bounds"]
        return angled(f"{name}: {self.bounds(it)}".rstrip(": ") for name, it in bounds.items())

    def signature(self, signature: Json) -> str:
        inputs = ("self: " * (name == "self") + self.type(it) for name, it in signature["inputs"])
        return f"({', '.join(inputs)}) -> {self.type(signature['output'])}".removesuffix(" -> ()")
