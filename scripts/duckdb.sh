#!/usr/bin/env bash
# duckdb.sh FILE: extracts DuckDB's command-line program, which runs the example in docs/read-bucket.md, from
# its makers' Python package into FILE, without installing the package.
set -euo pipefail
version=2.0.1
file=$(realpath -m "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip download --quiet --disable-pip-version-check --no-deps --only-binary :all: "duckdb-cli==$version"
python3 -m zipfile --extract duckdb_cli-*.whl .
install -D duckdb_cli/duckdb "$file"
"$file" --version >/dev/null || { echo "DuckDB does not start" >&2; exit 1; }
