"""Has the workers in C++ encode a file: python submit.py URL FILE [CLUSTER]"""

import dataclasses
import sys
import uuid
from pathlib import Path

import quark


@dataclasses.dataclass
class Encoded:
    file: Path
    bytes: int
    checksum: int


class Unreadable(quark.ActorError):
    file: Path


def main(url: str, file: str, cluster: str = "quark") -> None:
    with quark.blocking.Client(membership=url, cluster=cluster) as client:
        job = quark.start(client.actor("Video", uuid.uuid4()).process, Path(file).resolve(), 10)
        try:
            print(client.job(job.id, returns=Encoded).result())
        except Unreadable as refusal:
            sys.exit(f"cannot read {refusal.file}")


if __name__ == "__main__":
    main(*sys.argv[1:])
