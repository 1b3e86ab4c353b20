"""Builds each client's package from a copy of its source, and installs it as a user would."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from processes import Sandbox
from waiting import Failure

ROOT = Path(__file__).resolve().parents[2]
LANGUAGES = ("python", "typescript", "go", "rust")
LEFTOVERS = shutil.ignore_patterns("node_modules", "dist", "*.tgz", "__pycache__", "venv", ".*")


@dataclass
class Package:
    """The commands of an installed client."""

    language: str
    variants: Sequence[str]
    app: Sequence[str]
    example: Sequence[str]
    bench: Sequence[str]
    tests: Sequence[str] = ()
    tests_folder: Path | None = None
    env: Mapping[str, str] = field(default_factory=dict)
    listener: str = "http"


@dataclass
class Installer:
    sandbox: Sandbox
    node_modules: Path | None
    rust_examples: Path | None

    def install(self, language: str) -> Package:
        if language == "rust":
            return self._find_rust()
        install = {
            "python": self._install_python,
            "typescript": self._install_typescript,
            "go": self._install_go,
        }[language]
        return install(self._copy(f"client/{language}"), self._copy(f"tests/clients/{language}"))

    def _copy(self, folder: str) -> Path:
        return Path(shutil.copytree(ROOT / folder, self.sandbox.folder / folder, ignore=LEFTOVERS))

    def _install_python(self, source: Path, programs: Path) -> Package:
        python = sys.executable
        pip = [python, "-m", "pip", "--disable-pip-version-check", "--no-cache-dir"]
        offline = ["--no-index", "--no-deps"]
        self.sandbox.run([*pip, "wheel", *offline, "--no-build-isolation", source], cwd=programs)
        site = programs / "site-packages"
        self.sandbox.run([*pip, "install", *offline, "--target", site, *programs.glob("*.whl")])
        uvicorn = [python, "-m", "uvicorn", "--app-dir", str(source / "examples")]
        return Package(
            "python",
            variants=["fastapi", "starlette", "blocking"],
            app=[python, str(programs / "app.py")],
            example=[*uvicorn, "app:app", "--port", "$PORT"],
            bench=[python, str(programs / "bench.py")],
            tests=[python, "-m", "unittest", "discover", "-s", "tests"],
            tests_folder=source,
            env={"PYTHONPATH": str(site)},
        )

    def _install_typescript(self, source: Path, programs: Path) -> Package:
        if self.node_modules is None:
            raise Failure("typescript needs --node-modules; or select others with --language")
        # Node and npm look in every parent folder, and npm prunes only the nearest.
        (self.sandbox.folder / "node_modules").symlink_to(self.node_modules)
        npm = ["npm", "--offline", "--no-audit", "--cache", str(self.sandbox.folder / "npm")]
        self.sandbox.run([*npm, "pack", "--ignore-scripts=false"], cwd=source)
        self.sandbox.run([*npm, "install", "--prefix", programs, *source.glob("*.tgz")])
        # Inside the package's folder, the example would import the source instead.
        shutil.copy(source / "examples/app.mjs", programs / "example.mjs")
        return Package(
            "typescript",
            variants=["express", "fetch"],
            app=["node", str(programs / "app.mjs")],
            example=["node", str(programs / "example.mjs")],
            bench=["node", str(programs / "bench.mjs")],
            tests=["node", "--test", *map(str, source.glob("test/*.test.mjs"))],
            tests_folder=source,
        )

    def _install_go(self, source: Path, programs: Path) -> Package:
        shutil.copytree(source / "examples/app", programs / "example")
        self.sandbox.run(["go", "build", "-o", "bin/", "./..."], cwd=programs)
        return Package(
            "go",
            variants=["http"],
            app=[str(programs / "bin/app")],
            example=[str(programs / "bin/example")],
            bench=[str(programs / "bin/bench")],
            tests=["go", "test", "-vet=off", "./..."],
            tests_folder=source,
        )

    def _find_rust(self) -> Package:
        """Cargo has built the examples, and `cargo xtask test` runs the crate's unit tests."""
        if self.rust_examples is None:
            raise Failure("rust needs --rust-examples; or select others with --language")
        return Package(
            "rust",
            variants=["axum"],
            app=[str(self.rust_examples / "scenarios")],
            example=[str(self.rust_examples / "axum")],
            bench=[str(self.rust_examples / "overhead")],
            listener="grpc",
        )
