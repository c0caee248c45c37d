"""Has the workers in C++ encode a file: python submit.py FILE"""

import dataclasses
import sys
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


def main(file: str) -> None:
    try:
        print(encode_file.start(Path(file).resolve()).result())
    except Unreadable as refusal:
        sys.exit(f"cannot read {refusal.file}")


if __name__ == "__main__":
    main(*sys.argv[1:])
