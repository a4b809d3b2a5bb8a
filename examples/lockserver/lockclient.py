import contextlib
import http.client
import math
import threading
import time
import urllib.parse

TIMEOUT = 2  # seconds without a heartbeat before the lock is considered lost


class LockError(Exception):
    """The lock was not granted, or it may have been lost."""


@contextlib.contextmanager
def lock(key, server="127.0.0.1:7960", wait=math.inf):
    """Hold key for the block. Yield the fencing token and an Event set on loss or release."""
    deadline, lost = time.monotonic() + wait, threading.Event()
    with contextlib.ExitStack() as stack:
        with _as_lock_error():
            response = stack.enter_context(_request(server, "POST", key=key))
            line = response.readline()  # "waiting" comes first even if the key is free
            while line == b"waiting\n":
                line = response.readline()
                if line == b"waiting\n" and time.monotonic() > deadline:
                    raise LockError(f"{key!r} was not granted within {wait} s")
        if not (line.startswith(b"held ") and line.endswith(b"\n")):
            raise LockError(line.decode().strip() or "the server closed the connection")
        fence = int(line.split()[1])
        request = stack.pop_all()  # from here on, watch closes it

    def watch():
        with request, contextlib.suppress(OSError, http.client.HTTPException):
            while not lost.is_set() and response.readline() == line:
                pass
        lost.set()

    def release():
        was_lost = lost.is_set()
        lost.set()
        with _as_lock_error(), _request(server, "DELETE", key=key, fence=fence) as answer:
            if was_lost or answer.status != 204:
                raise LockError(f"the lock on {key!r} was lost")

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield fence, lost
    except BaseException:
        with contextlib.suppress(LockError):  # it would hide the block's exception
            release()
        raise
    release()


@contextlib.contextmanager
def _request(server, method, **query):
    with contextlib.closing(http.client.HTTPConnection(server, timeout=TIMEOUT)) as connection:
        connection.request(method, "/lock?" + urllib.parse.urlencode(query))
        yield connection.getresponse()


@contextlib.contextmanager
def _as_lock_error():
    try:
        yield
    except (OSError, http.client.HTTPException) as error:
        raise LockError(f"the lock server is not responding: {error}") from error
