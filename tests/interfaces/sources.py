"""Lists the interfaces that are declared in tables of the source or of the manual."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

from .build import Json
from .record import Fact

ROUTERS = {
    "flurmctld": ["src/host/controller/http/*.rs", "src/query/metrics/mod.rs"],
    "flurmd": ["src/host/node/http.rs"],
    "flurmdbd": ["src/host/dbd/daemon/http.rs"],
    "flurm-operator": ["operator/src/metrics.rs"],
    "every daemon": ["src/host/metrics/*.rs"],
    "events": ["src/host/controller/events/sse.rs"],
    "dashboard": ["src/host/controller/dashboard/mod.rs", "src/host/controller/dashboard/api.rs"],
}


def code(root: Path, *patterns: str) -> str:
    """Joins the files that match, without their unit tests."""
    files = sorted(file for it in patterns for file in root.glob(it))
    texts = (it.read_text() for it in files if "tests" not in (it.stem, it.parent.name))
    return "\n".join(it.split("#[cfg(test)]\nmod tests {")[0] for it in texts)


def facts(root: Path) -> Iterator[Fact]:
    for lister in (key_tables, other_keys, routes, metrics, json_literals, resources):
        yield from lister(root)


def key_tables(root: Path) -> Iterator[Fact]:
    """A unit test keeps this page equal to the tables that the parser uses."""
    page = code(root, "docs/**/configuration.md")
    for title, table in re.findall(r"^### Keys of (.*)\n\n((?:\|.*\n)+)", page, re.MULTILINE):
        header, _, *rows = ([cell.strip() for cell in it.split("|")] for it in table.splitlines())
        for row in (dict(zip(header, it, strict=True)) for it in rows):
            subject = f"key {row['key'].strip('`')} of {title}"
            yield subject, f"default={row['default'].strip('`')}"
            if not row.get("effect", "").startswith("refused"):
                yield subject, "accepted"
            yield from ((subject, it) for it in re.findall(r"`(.*?)`", row["values"]))


def other_keys(root: Path) -> Iterator[Fact]:
    """The files that the page has no table for."""
    for name in ("slurmdbd", "job_container"):
        text = code(root, f"src/conf/files/{name}*.rs")
        for key, rest in re.findall(r'(?:key|Key::new)\("(\w+)",(.*(?:\n +\..*)*)', text):
            default = "".join(re.findall(r'\.default\("(.*?)"\)', rest))
            yield f"key {key} of {name}.conf", f"default={default}"
    for name, file in (("associations.conf", "associations/*"), ("topology.yaml", "topology_yaml")):
        for word in re.findall(r'"([A-Za-z]\w+)"', code(root, f"src/conf/files/{file}.rs")):
            yield f"key words of {name}", word.lower()


def routes(root: Path) -> Iterator[Fact]:
    for name, files in ROUTERS.items():
        text = code(root, *files)
        for path in re.findall(r'"(/(?!proc/)[\w/-]*)"', text):
            yield f"routes of {name}", path
        for parameter in re.findall(
            r'\b(?:query|parameters|text|required|number)\("([a-z_]+)"\)', text
        ):
            yield f"routes of {name}", f"?{parameter}"
        for names in re.findall(r"= \[(.*)\]\.map\(\|it\| request\.query", text):
            yield from ((f"routes of {name}", f"?{it}") for it in re.findall(r"\w+", names))
        if name == "dashboard":
            for resource in re.findall(r'"([a-z-]+)"\)? =>', text):
                yield f"routes of {name}", f"api/{resource}"


def metrics(root: Path) -> Iterator[Fact]:
    """A test with real daemons keeps the guide's names and types equal to theirs."""
    row = r"^\| `((?:flurm|process)_\w+)(?:\{(.*?)\})?` \| (\w+) \|"
    for name, labels, kind in re.findall(row, code(root, "docs/**/monitoring.md"), re.MULTILINE):
        yield f"metric {name}", kind
        yield from ((f"metric {name}", f"label {it}") for it in re.findall(r"\w+", labels))
    call = r'\.(gauges|counters|histograms)\(\s*"(\w+)",\s*(?:\w+|"[^"]*"),\s*"(\w+)"'
    for kind, name, label in re.findall(call, code(root, "src/host/**/*.rs")):
        yield f"metric {name}{'_total' * (kind == 'counters')}", f"label {label} in the source"
    operator = code(root, "operator/src/metrics.rs")
    for word in re.findall(r'\("([a-z_]+)"[,)]', operator):
        yield "metric names and labels of flurm-operator", word


def json_literals(root: Path) -> Iterator[Fact]:
    text = code(root, "src/bin/**/*.rs", "src/whatif/**/*.rs", "src/host/controller/**/*.rs")
    for literal in re.findall(r"json!\(\{(.*?)\}\)", text, re.DOTALL):
        keys = re.findall(r'"(\w+)":', literal)
        yield from ((f"json object with {', '.join(keys)}", it) for it in keys)
    for key in re.findall(r'\["(\w+)"\] = ', text):
        yield "json added keys", key


def resources(root: Path) -> Iterator[Fact]:
    """The operator's custom resources, which it generates, and the values of its chart."""

    def walk(path: str, schema: Json) -> Iterator[Fact]:
        yield path, f"default={json.dumps(schema.get('default'))}"
        for name, child in schema.get("properties", {}).items():
            yield from walk(f"{path}.{name}", child)
        if "items" in schema:
            yield from walk(f"{path}[]", schema["items"])

    for text in code(root, "packaging/helm/flurm/crds/*.yaml").split("---\n")[1:]:
        spec = json.loads(text)["spec"]
        for version in spec["versions"]:
            name = f"resource {spec['names']['kind']}/{version['name']}"
            yield from walk(name, version["schema"]["openAPIV3Schema"])
    if text := code(root, "packaging/helm/flurm/values.schema.json"):
        yield from walk("resource values", json.loads(text))
