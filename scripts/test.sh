#!/usr/bin/env bash
# test.sh SUITE: runs a suite of tests, and records the time of each test in build/times-SUITE.txt.
# The Makefile runs it inside scripts/sandbox.sh. The build tag of a test's file selects its suite:
#
#   default   the files without a tag, and those with the tag system
#   ci        the files with the tag ci, and the race detector on the data path
#
# scripts/test-all.sh also runs the files with the tags nightly and raced. Every suite is
# compiled with the tag system, because those files have helpers that the others use.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source scripts/test-common.sh

suite=$1
times=build/times-$suite.txt
work=$(mktemp -d)
chmod 755 "$work" # tests run the binaries as other users, too
: >"$times"

export TIERFS_TEST_BINARIES=$work
go build -o "$work/testreport" ./internal/tools/testreport

data_path=(./fs ./fs/fusedev ./upload/evict ./upload/loop ./chunkcache/... ./internal/daemon/supervisor ./internal/volume/... ./internal/coldread ./internal/bucket/remote ./fs/session)

# run OPTION... tests the packages on its standard input. It returns 0 also if a test fails.
run() {
  local packages
  mapfile -t packages
  [ "${#packages[@]}" -gt 0 ] || return 0
  "${sandbox[@]}" go test -json -count=1 -timeout 40m "$@" "${packages[@]}" | "$work/testreport" "$times" || touch "$work/failed"
}
sandbox=()

run_in_memory() {
  local sandbox=(scripts/sandbox.sh --memory)
  run "$@"
}

# run_all OPTION... tests the packages on its standard input. The tests with brokers mostly wait, so
# the others run at the same time.
run_all() {
  local packages first second
  packages=$(cat)
  sed -nE "\\#$brokers#p" <<<"$packages" | run -p 1 -parallel 4 "$@" &
  first=$!
  sed -nE "\\#$on_disk#p" <<<"$packages" | run -p 2 "$@" &
  second=$!
  sed -E "\\#$brokers|$on_disk#d" <<<"$packages" | run_in_memory -p 2 "$@"
  wait "$first"
  wait "$second"
}

case $suite in
default)
  test_files system | packages_of | run_all -tags system
  ;;
ci)
  tagged ci | packages_of | run_all -tags system,ci -exec "$only_tagged ci"
  echo "== the race detector on the data path"
  go list "${data_path[@]}" | run -race -tags system -p 3
  ;;
*)
  echo "unknown suite '$suite'; use default or ci" >&2
  exit 2
  ;;
esac

if [ -e "$work/failed" ]; then
  echo "== failed, with TIERFS_TEST_SEED=${TIERFS_TEST_SEED:-0}" >&2
  grep -F ' fail ' "$times" >&2
  exit 1
fi
