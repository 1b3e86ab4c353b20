"""Generates clients from `tollgate openapi` with default settings, and runs them against a node.

Needs go, node and npm. The files in programs/ compile only beside the generated code.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
OAPI_CODEGEN = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0"
GO_MODULES = ["github.com/oapi-codegen/runtime@v1.10.1", "go.yaml.in/yaml/v3@v3.0.6"]
# openapi-typescript accepts only TypeScript 5.
NPM_PACKAGES = ["openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3"]
PYTHON_PACKAGES = ["openapi-python-client==0.29.1", "ruff==0.17.9", "mypy==2.5.0"]
# The slowest command builds oapi-codegen.
COMMAND_SECONDS_MAX = 600
DOCUMENT = "../openapi.yaml"


class CommandError(Exception):
    """A command failed, or printed a warning."""


@dataclass(frozen=True)
class Shell:
    """Runs commands in one folder."""

    folder: Path
    env: dict[str, str]

    def run(self, *command: str | Path, deny_warnings: bool = False) -> str:
        try:
            done = subprocess.run(
                command,
                cwd=self.folder,
                env=self.env,
                capture_output=True,
                text=True,
                timeout=COMMAND_SECONDS_MAX,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise CommandError(error) from None
        if done.returncode or (deny_warnings and done.stderr):
            what = "failed" if done.returncode else "warned"
            line = " ".join(map(str, command))
            raise CommandError(f"`{line}` {what}:\n{done.stdout[-4000:]}{done.stderr}")
        return done.stdout


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the tollgate to test with")
    parser.add_argument("--tools", type=Path, required=True, help="keeps the installed generators")
    args = parser.parse_args()
    binary, tools = args.binary.resolve(), args.tools.resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    tests = {"python": test_python, "go": test_go, "typescript": test_typescript}

    def test(language: str) -> bool:
        start = time.monotonic()
        folder = node.folder / language
        folder.mkdir()
        try:
            tests[language](Shell(folder, dict(node.env)), tools)
        except CommandError as error:
            print(f"generators: {language} ... FAILED\n{error}", flush=True)
            return False
        print(f"generators: {language} ... ok ({time.monotonic() - start:.1f} s)", flush=True)
        return True

    temporary = tempfile.TemporaryDirectory(prefix="tollgate-generators-")
    with temporary as root, start_node(binary, Path(root)) as node, ThreadPoolExecutor() as pool:
        (node.folder / "openapi.yaml").write_text(node.run(binary, "openapi"))
        results = list(pool.map(test, tests))
    return 0 if all(results) else 1


@contextmanager
def start_node(binary: Path, folder: Path) -> Iterator[Shell]:
    """Yields a shell with HTTP_URL, ADMIN_URL, two tokens, and the API_KEY of the client acme."""
    # Inherited settings could send the commands to another node, or hide the node's events.
    env = {k: v for k, v in os.environ.items() if not k.startswith(("TOLLGATE_", "RUST_LOG"))}
    env["TOLLGATE_ADMIN_SOCKET"] = str(folder / "admin.sock")
    env["STATE_DIRECTORY"] = str(folder / "state")
    env["TOLLGATE_MARK_DIR"] = str(folder / "marks")
    shell = Shell(folder, env)
    log = folder / "node.log"
    with log.open("w") as output:
        command = [str(binary), "serve", "--config", str(HERE / "tollgate.yaml")]
        node = subprocess.Popen(command, cwd=folder, env=env, stdout=output, stderr=output)
    try:
        shell.run(binary, "status", "--wait")
        shell.run(binary, "clients", "create", "acme", "--tier", "pro", "--billing-day", "15")
        for name, words in {
            "API_KEY": "keys create --client acme",
            "ADMIN_TOKEN": "admin token create --name shop --role billing",
            "CALLER_TOKEN": "admin token create --name app --role caller --permission authorize",
        }.items():
            env[name] = shell.run(binary, *words.split(), "-o", "name").strip()
        for line in log.read_text().splitlines():
            if '"listening"' in line:
                event = json.loads(line)
                env[f"{event['listener'].upper()}_URL"] = f"http://{event['address']}"
        yield shell
    except CommandError as error:
        sys.exit(f"generators: {error}\nthe node's log:\n{log.read_text()}")
    finally:
        node.kill()
        node.wait()


def install(tools: Path, name: str, *commands: list[str]) -> Path:
    """Returns a folder in which the commands have succeeded. Other versions get another folder."""
    folder = tools / f"{name}-{hashlib.sha256(repr(commands).encode()).hexdigest()[:8]}"
    if not (folder / "installed").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for command in commands:
            Shell(folder, {**os.environ, "GOBIN": str(folder)}).run(*command)
        (folder / "installed").touch()
    return folder


def test_go(shell: Shell, tools: Path) -> None:
    installed = install(
        tools,
        "go",
        ["go", "install", OAPI_CODEGEN],
        ["go", "mod", "init", "example.com/generated"],
        ["go", "get", *GO_MODULES],
    )
    for file in (installed / "go.mod", installed / "go.sum", HERE / "programs/main.go"):
        shutil.copy(file, shell.folder)
    options = ["-generate", "types,client", "-package", "main", "-o", "api.go"]
    shell.run(installed / "oapi-codegen", *options, DOCUMENT, deny_warnings=True)
    shell.run("go", "vet", "-trimpath", ".")
    # Without the folder's name, the build cache serves an unchanged document.
    shell.run("go", "run", "-trimpath", ".")


def test_typescript(shell: Shell, tools: Path) -> None:
    npm = ["npm", "install", "--prefix", ".", "--ignore-scripts", "--no-audit", *NPM_PACKAGES]
    modules = install(tools, "typescript", npm) / "node_modules"
    (shell.folder / "node_modules").symlink_to(modules)
    shutil.copy(HERE / "programs/main.mts", shell.folder)
    # --skipLibCheck would skip the generated code too, if that were a .d.ts file.
    shell.run(modules / ".bin/openapi-typescript", DOCUMENT, "-o", "api.ts", deny_warnings=True)
    options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
    shell.run(modules / ".bin/tsc", *options, "main.mts")
    shell.run("node", "main.mjs")


def test_python(shell: Shell, tools: Path) -> None:
    venv = [sys.executable, "-m", "venv", "."]
    installed = install(tools, "python", venv, ["bin/pip", "install", *PYTHON_PACKAGES])
    # The generator looks for Ruff there.
    shell.env["PATH"] = f"{installed / 'bin'}{os.pathsep}{shell.env['PATH']}"
    shell.run("openapi-python-client", "generate", "--path", DOCUMENT, "--fail-on-warning")
    package = Shell(shell.folder / "tollgate-client", shell.env)
    shutil.copy(HERE / "programs/main.py", package.folder)
    package.run("mypy", "--strict", "--cache-dir", installed / "mypy-cache", ".")
    package.run("python", "main.py")


if __name__ == "__main__":
    sys.exit(main())
