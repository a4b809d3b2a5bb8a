"""Arguments: the server, the seconds to wait for the lock, and the number of steps of work.

With a negative number, the block raises an exception of its own at its end.
"""

import functools
import sys
import time

import lockclient

lockclient.lock = functools.partial(lockclient.lock, server=sys.argv[1], wait=float(sys.argv[2]))
steps = int(sys.argv[3])
pages = range(abs(steps))


def write_page(page, fence):
    if page == 0:
        print("began", fence)
    time.sleep(0.01)


try:
    with lockclient.lock("report") as (fence, lost):
        for page in pages:
            if lost.is_set():
                break
            write_page(page, fence)
        print("stopped")
        if steps < 0:
            raise ValueError
    print("released")
except lockclient.LockError as error:
    print("failed", error)
except ValueError:
    print("raised")
