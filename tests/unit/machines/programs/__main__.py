"""Runs many generated programs: `python -m tests.unit.machines.programs --seeds 500`."""

import argparse

from tests.unit.machines.programs.drawing import Drawing
from tests.unit.machines.programs.shrinking import failure, script


def main() -> int:
    """Print a script for each seed that fails. Returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--brief", action="store_true", help="print errors instead of scripts")
    args, failed = parser.parse_args(), 0
    for seed in range(args.first, args.first + args.seeds):
        program = Drawing(seed)
        if (error := failure(program.source, program.steps)) is not None:
            failed += 1
            text = f"{error!r:.500}" if args.brief else script(program.source, program.steps, error)
            print(f"# seed {seed}\n{text}", flush=True)
    print(f"{args.seeds} seeds; {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    raise SystemExit(main())
