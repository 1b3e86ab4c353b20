"""Runs programs in a temporary directory, and ends them whatever happens."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from waiting import WAIT_SECONDS, Failure

# Less than the silence after which xtask kills the runner, which then could not clean up.
BUILD_SECONDS = 240


class Sandbox:
    """The directory, processes and ports of one run."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._processes: list[Process] = []
        self._ports: list[socket.socket] = []
        self._lock = threading.Lock()
        self._is_closed = False

    def start(
        self,
        command: Sequence[str | Path],
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> Process:
        # The user's own settings could name a real node.
        variables = {k: v for k, v in os.environ.items() if not k.startswith("TOLLGATE_")}
        variables.update(env or {})
        with self._lock:
            if self._is_closed:
                raise Failure("the run has ended")
            log = self.folder / str(len(self._processes))
            self._processes.append(Process(command, variables, cwd or self.folder, log))
            return self._processes[-1]

    def run(
        self,
        command: Sequence[str | Path],
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> str:
        """Returns the stdout of a program that must succeed."""
        process = self.start(command, env, cwd)
        if process.wait(BUILD_SECONDS) != 0:
            raise Failure(f"`{process.name}` failed:\n{process.output()}")
        return process.stdout.read_text()

    def hold_port(self) -> int:
        """Keeps a port from other programs while its server is down, as held_port.rs does."""
        held = socket.socket()
        held.bind(("127.0.0.1", 0))
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._ports.append(held)
        return int(held.getsockname()[1])

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
        for process in self._processes:
            process.send(signal.SIGKILL)
        for process in self._processes:
            process.wait()
        for held in self._ports:
            held.close()


class Process:
    """A program in a process group of its own, with its output in files."""

    def __init__(
        self, command: Sequence[str | Path], env: Mapping[str, str], cwd: Path, log: Path
    ) -> None:
        self.name = " ".join(map(str, command))
        self.stdout = log.with_suffix(".out")
        self.stderr = log.with_suffix(".err")
        with self.stdout.open("wb") as stdout, self.stderr.open("wb") as stderr:
            self._child = subprocess.Popen(
                command,
                env=env,
                cwd=cwd,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )

    def output(self) -> str:
        return (self.stdout.read_bytes() + self.stderr.read_bytes()).decode(errors="replace")

    def tail(self) -> str:
        return "\n".join(self.output().splitlines()[-15:])

    def ensure_running(self) -> None:
        if self._child.poll() is not None:
            raise Failure(f"`{self.name}` exited with {self._child.returncode}:\n{self.tail()}")

    def send(self, number: signal.Signals) -> None:
        if self._child.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, number)
            # One thread takes the signal, and the others serve on until it has been scheduled.
            if number == signal.SIGSTOP:
                os.waitid(os.P_PID, self._child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def wait(self, seconds: float = WAIT_SECONDS) -> int:
        try:
            return self._child.wait(seconds)
        except subprocess.TimeoutExpired:
            raise Failure(f"`{self.name}` still runs after {seconds} s:\n{self.tail()}") from None
