"""A pipe that closes when this process ends, however it ends."""

import os
import threading

_lock = threading.RLock()
_held: set[Lifeline] = set()


class Lifeline:
    """The server gets `reader` as its standard input, and only this process holds the other end."""

    def __init__(self) -> None:
        with _lock:
            self.reader, self._writer = os.pipe()
            _held.add(self)

    @property
    def is_held(self) -> bool:
        """False after `close`, and in a forked child."""
        return self in _held

    def close(self) -> None:
        with _lock:
            if self.is_held:
                _held.remove(self)
                os.close(self.reader)
                os.close(self._writer)


def _close_in_child() -> None:
    for lifeline in list(_held):
        lifeline.close()
    _lock.release()


# `exec` closes the pipe, but a child that only forks, as those of multiprocessing do, would keep the server alive after the test.
os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_close_in_child)
