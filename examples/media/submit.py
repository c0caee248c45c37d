"""Has the workers in C++ encode a file, and shows their progress: python submit.py FILE"""

import dataclasses
import sys
import time
from pathlib import Path

import quark


@dataclasses.dataclass
class Encoded:
    file: Path
    bytes: int
    checksum: int


class Unreadable(quark.ActorError):
    file: Path


@quark.external_task
def encode_file(source: Path, count: int = 10) -> Encoded:
    raise NotImplementedError  # The body is in pipeline.cpp.


@quark.external_task
def encode_piece(source: Path, target: Path, start: int, size: int) -> Path:
    raise NotImplementedError


def encoded_bytes(job_id: str) -> int:
    """Adds up the progress that the pieces of a file have reported."""
    pieces = [encode_piece.job(step.child) for step in encode_file.job(job_id).steps() if step.child]
    return sum(progress["done"] for piece in pieces if (progress := piece.info().progress))


def main(file: str) -> None:
    job, shown = encode_file.start(Path(file).resolve()), 0
    while True:
        has_ended, done = job.info().ended, encoded_bytes(job.id)
        if done != shown:
            print(f"encoded {done} bytes")
            shown = done
        if has_ended:
            break
        time.sleep(0.5)
    try:
        print(job.result())
    except Unreadable as refusal:
        sys.exit(f"cannot read {refusal.file}")


if __name__ == "__main__":
    main(*sys.argv[1:])
