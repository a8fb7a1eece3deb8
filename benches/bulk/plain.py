"""The simplest users of a link and of a volume. Each prints the bytes per second that it gets.

They run as processes of their own, so that they take no time from the links.
"""

import os
import socket
import struct
import sys
import threading
import time
from contextlib import suppress

PIECE = bytes(1 << 20)
FILE_BYTES = 64 << 20
TIMEOUT_SECONDS = 60


def volume(path: str) -> float:
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    for offset in range(0, FILE_BYTES, len(PIECE)):
        os.pwrite(file, PIECE, offset)
    begun = time.monotonic()
    os.fsync(file)
    return FILE_BYTES / (time.monotonic() - begun)


def tcp(source: str, target: str, warm_seconds: float, seconds: float) -> float:
    # With a timeout a socket does not block, as in a node: some kernels let a blocking one overfill its buffer.
    socket.setdefaulttimeout(TIMEOUT_SECONDS)
    server = socket.create_server((target, 0))
    sender = socket.create_connection(server.getsockname(), source_address=(source, 0))
    # Nothing is sent after the end of this process.
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    receiver, _ = server.accept()
    threading.Thread(target=send, args=[sender], daemon=True).start()
    receive(receiver, warm_seconds)
    return receive(receiver, seconds)


def send(sender: socket.socket) -> None:
    with suppress(ConnectionError):
        while True:
            sender.sendall(PIECE)


def receive(receiver: socket.socket, seconds: float) -> float:
    buffer, received, begun = bytearray(PIECE), 0, time.monotonic()
    while (took := time.monotonic() - begun) < seconds:
        received += receiver.recv_into(buffer)
    return received / took


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["volume", path]:
            print(volume(path))
        case ["tcp", source, target, warm_seconds, seconds]:
            print(tcp(source, target, float(warm_seconds), float(seconds)))
