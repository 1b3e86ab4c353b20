"""What the end-to-end tests share: commands, bounded waits, README blocks and the step runner."""

from __future__ import annotations

import argparse
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION = re.findall(r'(?m)^version = "(.*?)"', (ROOT / "Cargo.toml").read_text())[0]
POLL_SECONDS = 0.25


class Failure(Exception):
    """A check did not hold."""


def expect(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


def attempt(
    command: Sequence[str],
    *,
    stdin: str | None = None,
    cwd: Path | None = None,
    timeout: float = 300,
) -> subprocess.CompletedProcess[str]:
    """Runs a command, whatever its exit status."""
    try:
        return subprocess.run(
            command,
            input=stdin or "",
            cwd=cwd,
            timeout=timeout,
            capture_output=True,
            text=True,
            check=False,
        )
    except FileNotFoundError as error:
        raise Failure(f"cannot run `{command[0]}`: install it, or add it to PATH") from error
    except subprocess.TimeoutExpired as error:
        raise Failure(f"`{shlex.join(command)}` did not end within {timeout} s") from error


def run(
    command: Sequence[str],
    *,
    stdin: str | None = None,
    cwd: Path | None = None,
    timeout: float = 300,
) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    result = attempt(command, stdin=stdin, cwd=cwd, timeout=timeout)
    printed = result.stdout + result.stderr
    expect(
        result.returncode == 0,
        f"`{shlex.join(command)}` exited with {result.returncode}:\n{printed}",
    )
    return result.stdout


def wait_until[T](
    what: str, seconds: float, probe: Callable[[], T | None], poll_seconds: float = POLL_SECONDS
) -> T:
    """Polls until `probe` returns a true value. A `Failure` counts as not yet."""
    deadline, last = time.monotonic() + seconds, ""
    while True:
        try:
            value = probe()
            if value:
                return value
        except Failure as failure:
            last = f": {failure}"
        expect(time.monotonic() < deadline, f"timed out after {seconds} s waiting for {what}{last}")
        time.sleep(poll_seconds)


def console_blocks(page: Path) -> list[list[str]]:
    """The commands of each `console` block of a page, without their prompts."""
    blocks = re.findall(r"^```console\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)
    return [re.findall(r"^[$#] ((?:.*\\\n)*.*)", block, re.MULTILINE) for block in blocks]


def run_steps(
    steps: Mapping[str, Callable[[], None]], only: Sequence[str] | None, keep_going: bool = False
) -> None:
    """Runs the steps in order, or those in `only`. By default, it stops at the first that fails."""
    unknown = [name for name in only or [] if name not in steps]
    expect(not unknown, f"unknown step `{'`, `'.join(unknown)}`: expected {', '.join(steps)}")
    failed = []
    for name, step in steps.items():
        if not only or name in only:
            print(f"e2e: {name}", flush=True)
            started = time.monotonic()
            try:
                step()
            except Failure as failure:
                if not keep_going:
                    raise
                print(f"e2e: error: {failure}")
                failed.append(name)
            result = "failed" if name in failed else "ok"
            print(f"e2e: {name}: {result} ({time.monotonic() - started:.0f} s)", flush=True)
    expect(not failed, f"failed steps: {', '.join(failed)}")


def parser(suite: str, description: str | None) -> argparse.ArgumentParser:
    """A suite's command line, with the options that all suites have."""
    result = argparse.ArgumentParser(prog=f"cargo xtask e2e {suite}", description=description)
    result.add_argument("--only", action="append", metavar="STEP", help="run only this step")
    return result


def exit_with(main: Callable[[], None]) -> None:
    try:
        main()
    except Failure as failure:
        sys.exit(f"e2e: error: {failure}")
