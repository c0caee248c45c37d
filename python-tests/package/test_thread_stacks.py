"""Quark looks at the stacks of running threads without harm to their process."""

import subprocess
import sys

PROGRAM = """
import gc, threading, time
from quark._host import stacks

def descend(depth):
    return descend(depth - 1) if depth else time.sleep(0)

def stay_busy():
    while not done.is_set():
        descend(30), [descend(depth) for depth in range(5)]

done, main = threading.Event(), threading.get_ident()
threading.Thread(target=stay_busy).start()
# As a finalizer does that closes a file, this lets the other thread go on within a collection.
gc.callbacks.append(lambda phase, info: threading.get_ident() == main and time.sleep(0.0001))
gc.set_threshold(1)
try:
    for _ in range(50):
        stacks.of_actor("Cart", "ann")
finally:
    done.set()
print(gc.isenabled())
"""


def test_a_collection_of_garbage_during_a_look_at_a_busy_thread_crashes_nothing():
    ended = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=120, check=False)
    assert (ended.returncode, ended.stdout) == (0, "True\n"), ended.stderr
