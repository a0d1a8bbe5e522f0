"""A learning switch between interfaces that loses and reorders frames. It ends with its standard input.

  switch.py LOST_PERCENT LATE_PERCENT INTERFACE...
"""

import contextlib
import random
import select
import socket
import sys

ETH_P_ALL, SOL_PACKET, PACKET_IGNORE_OUTGOING, SO_RCVBUFFORCE = 3, 263, 23, 33
LATE_FRAMES, LATE_SECONDS = 5, 0.002  # a late frame leaves after so many others, or after such a pause


def plug(name):
    jack = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    jack.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    jack.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    jack.bind((name, ETH_P_ALL))
    return jack


def main():
    lost, late = (int(word) / 100 for word in sys.argv[1:3])
    jacks, known, held, dice, count = [plug(name) for name in sys.argv[3:]], {}, [], random.Random(1), 0

    def forward(source, frame):
        for jack in [known[frame[:6]]] if frame[:6] in known else jacks:
            if jack is not source:
                with contextlib.suppress(OSError):  # a full queue loses it
                    jack.send(frame)

    print("ready", flush=True)
    while sys.stdin not in (ready := select.select([sys.stdin, *jacks], [], [], LATE_SECONDS if held else None)[0]):
        for jack in ready:
            frame, roll = jack.recv(2048), dice.random()
            known[frame[6:12]] = jack
            count += 1
            if roll < late:
                held.append((count + LATE_FRAMES, jack, frame))
            elif roll >= late + lost:
                forward(jack, frame)
        while held and (not ready or held[0][0] <= count):
            forward(*held.pop(0)[1:])


if __name__ == "__main__":
    main()
