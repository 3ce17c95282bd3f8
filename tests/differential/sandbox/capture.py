"""Records the traffic to the daemons on the sandbox's own loopback interface."""

import base64
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress

from ..answer import Connection
from ..conf import CONTROLLER_PORT, FIRST_NODE_PORT

_ETH_P_IP = 0x0800
_SO_RCVBUFFORCE = 33
_SYN = 0x02
# The kernel queues all packets of a job.
_BUFFER_BYTES = 64 << 20


class _Stream:
    """One direction of a connection. Segments may repeat or arrive out of order."""

    def __init__(self) -> None:
        self.first = 0
        self.data = bytearray()

    def add(self, sequence: int, payload: bytes) -> None:
        offset = (sequence - self.first) % (1 << 32)
        if offset < _BUFFER_BYTES:
            self.data.extend(bytes(max(0, offset - len(self.data))))
            self.data[offset : offset + len(payload)] = payload

    def encoded(self) -> str:
        return base64.b64encode(self.data).decode()


class Capture:
    """A packet socket. Unlike a proxy, it changes neither addresses nor timing."""

    def __init__(self, nodes: int) -> None:
        self._ports = {CONTROLLER_PORT, *range(FIRST_NODE_PORT, FIRST_NODE_PORT + nodes)}
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        self._socket.bind(("lo", _ETH_P_IP))

    def take(self) -> list[Connection]:
        """Returns the connections opened since the last call, in that order."""
        connections = []
        streams: dict[tuple[int, int], _Stream] = {}
        for segment in self._segments():
            source, target, sequence, _, length, flags = struct.unpack_from("!HHIIBB", segment)
            if flags & _SYN and target in self._ports:
                sent, received = _Stream(), _Stream()
                streams[source, target], streams[target, source] = sent, received
                connections.append((target, sent, received))
            if stream := streams.get((source, target)):
                if flags & _SYN:
                    stream.first = sequence + 1
                elif payload := segment[(length >> 4) * 4 :]:
                    stream.add(sequence, payload)
        return [
            Connection(port=port, sent=sent.encoded(), received=received.encoded())
            for port, sent, received in connections
            if sent.data
        ]

    def _segments(self) -> Iterator[bytes]:
        with suppress(BlockingIOError):
            while packet := self._socket.recv(1 << 16):
                if packet[9] == socket.IPPROTO_TCP:
                    yield packet[(packet[0] & 0xF) * 4 :]
