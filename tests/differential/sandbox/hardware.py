"""Shows a node daemon the processors of its node instead of the machine's."""

from pathlib import Path

from ..conf import DIRECTORY
from ..model import Node
from . import root


def cpu_ids(node: Node) -> list[int]:
    """Returns the operating system's CPU IDs, ordered by socket, core and thread."""
    if node.adjacent_threads:
        return list(range(node.hardware_threads))
    return [core + n * node.cores for core in range(node.cores) for n in range(node.threads)]


def hwloc_topology(node: Node) -> str:
    """Returns the value of HWLOC_SYNTHETIC, which slurmd reads."""
    ids = ",".join(map(str, cpu_ids(node)))
    return f"package:{node.sockets} core:{node.cores_per_socket} pu:{node.threads}(indexes={ids})"


def become_node(name: str, node: Node) -> None:
    """Replaces this process's host name, /proc/cpuinfo and NUMA domains (one per socket)."""
    directory = DIRECTORY / "hardware" / name
    ids, per_socket = cpu_ids(node), node.cores_per_socket * node.threads
    processors = {}
    for socket in range(node.sockets):
        own = ids[socket * per_socket : (socket + 1) * per_socket]
        domain = directory / "numa" / f"node{socket}"
        domain.mkdir(parents=True, exist_ok=True)
        high, low = divmod(sum(1 << cpu for cpu in own), 1 << 32)
        (domain / "cpumap").write_text(f"{high:08x},{low:08x}\n")
        (domain / "cpulist").write_text(",".join(map(str, sorted(own))) + "\n")
        for index, cpu in enumerate(own):
            core = index // node.threads
            processors[cpu] = f"processor: {cpu}\nphysical id: {socket}\ncore id: {core}\n\n"
    (directory / "cpuinfo").write_text("".join(processors[cpu] for cpu in sorted(ids)))
    root.become_host(name)
    root.bind(directory / "cpuinfo", Path("/proc/cpuinfo"))
    root.bind(directory / "numa", Path("/sys/devices/system/node"))
