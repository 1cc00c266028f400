"""Faults that corrupt a stopped node's files. It must notice, and the cluster must carry on."""

from pathlib import Path
from typing import Final

from tests.e2e.cluster import WAIT_SECONDS, Node, eventually
from tests.e2e.faults import kill_and_settle, start_over
from tests.e2e.scene import Scene, by_name


def flip_bit(scene: Scene, path: Path) -> None:
    """Flip one bit in a nonzero byte. Zeros may be padding that is never read."""
    data = bytearray(path.read_bytes())
    used = len(data.rstrip(b"\0"))
    place = scene.rng.randrange(used)
    while not data[place]:
        place -= 1
    data[place] ^= 1 << scene.rng.randrange(8)
    path.write_bytes(data)


def _ended(scene: Scene) -> Node:
    """Stop a follower, cleanly or not, and return it."""
    node = scene.follower()
    eventually(lambda: list(node.folder.glob("*.dat")) and node.answers(), what="a snapshot")
    if scene.rng.random() < 0.5:
        kill_and_settle(node)
    else:
        assert node.stop() == 0, node.text()
    return node


def bit_flip_in_log(scene: Scene) -> None:
    """The node must name the file and refuse to start. With an empty folder, it rejoins."""
    node = _ended(scene)
    path = max(node.folder.glob("*.wal"), key=lambda path: path.name)
    flip_bit(scene, path)
    said = len(node.text())
    node.start()
    assert node.process is not None
    assert node.process.wait(WAIT_SECONDS) == 1, node.text()[said:]
    assert path.name in node.text()[said:].splitlines()[-1], node.text()[said:]
    scene.progress()
    start_over(scene, node)


def bit_flip_in_snapshot(scene: Scene) -> None:
    """The node must name the file, and use an older snapshot if the log reaches back that far."""
    node = _ended(scene)
    path = max(node.folder.glob("*.dat"), key=lambda path: int(path.stem.split("_")[-1]))
    flip_bit(scene, path)
    said = len(node.text())
    node.start()
    assert node.process is not None

    def settled() -> bool:
        assert node.process is not None
        return node.process.poll() is not None or node.role() in ("leader", "follower")

    eventually(settled, what=lambda: node.text()[said:])
    assert path.name in node.text()[said:], node.text()[said:]
    scene.progress()
    if node.process.poll() is not None:
        assert node.process.returncode == 1
        scene.notes.append(f"{path.name}: the node stopped")
        start_over(scene, node)
    else:
        scene.notes.append(f"{path.name}: the node went on from an older snapshot")


DAMAGES: Final = by_name(bit_flip_in_log, bit_flip_in_snapshot)
