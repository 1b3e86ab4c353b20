# Every check belongs in `cargo xtask ci`. This file only prepares a machine for it.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # earlier versions are built from their commits
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version-file: client/go/go.mod
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version-file: client/typescript/package.json
      - name: Install the release toolchain
        run: |
          version=$(sed -n 's/^rust-version = "\([^"]*\)".*/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
          rustup default "$version"
      - uses: actions/cache@v5
        with:
          path: target/earlier-versions
          key: earlier-versions-${{ hashFiles('tests/released/**') }}
      - run: cargo --locked xtask ci
