#!/usr/bin/env bash
# test.sh SUITE: runs a suite of tests, and records the time of each test in build/times-SUITE.txt.
# The Makefile runs it inside scripts/sandbox.sh. The build tag of a test's file selects its suite:
#
#   default   the files without a tag
#   ci        the files with the tag ci, and the race detector on the data path
#   all       the files without a tag, with ci and with nightly; the file system's second write mode
#   race      the race detector on most of those, and on the daemon in the files with the tag raced
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."

suite=$1
times=build/times-$suite.txt
work=$(mktemp -d)
chmod 755 "$work" # tests run the binaries as other users, too
: >"$times"

export GOFLAGS="${GOFLAGS-} -vet=off" # `make lint` runs vet
export TIERFS_TEST_BINARIES=$work
export RAPID_SEED=$((${TIERFS_TEST_SEED:-0} + 1))
go build -o "$work/testreport" ./internal/tools/testreport
only_tagged="'$PWD/scripts/only-tagged.sh'"

# These packages start brokers. Each limits its own JVMs, so they run one after another.
brokers='/integration/'
# These packages need a real disk. The others run on a tmpfs, which needs half the CPU time.
on_disk='/(cmd/tierfs|fs|internal/base/sys|objstore/(azure|gcs|s3))(/|$)'
in_lint='/internal/tools/(imports|lint|released)$'
data_path=(./fs ./tier ./upload ./chunkcache ./holder ./internal/volume/... ./internal/store/remote ./internal/format/session)
# These packages start real programs, or link the providers' SDKs or the Kafka client, which take
# minutes to compile with the race detector. `make soak` covers the product code.
not_raced='/(cmd|integration|internal/(cli/(bench|doctor|estimate)|mount/(background|control|daemon|storeconn)|recovery/(attach|clusterwatch)|broker/kafkaconn|store/backend|tools)|objstore/(azure|backend|gcs|s3))(/|$)'

# test_files TAGS prints a line with the package and the path of each file that has tests.
test_files() {
  # shellcheck disable=SC2016 # a Go template
  go list -tags "$1" -f '{{range $f := .TestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{$f}}
{{end}}{{range $f := .XTestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{$f}}
{{end}}' ./... | sort | while read -r package file; do
    if grep -qP '^func (Test(?!Main\()|Fuzz|Example)' "$file"; then echo "$package $file"; fi
  done
}

# tagged TAG prints those lines for the files that a tag adds.
tagged() {
  local without with
  without=$(test_files "")
  with=$(test_files "$1")
  comm -13 <(echo "$without") <(echo "$with") | grep .
}

packages_of() { cut -d ' ' -f 1 | uniq | grep -vE "$in_lint"; }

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
  test_files "" | packages_of | run_all
  ;;
ci)
  tagged ci | packages_of | run_all -tags ci -exec "$only_tagged ci"
  echo "== the race detector on the data path"
  go list "${data_path[@]}" | run -race -p 3
  ;;
all)
  test_files ci,nightly | packages_of | run_all -tags ci,nightly
  echo "== the file system with the write-back cache"
  go list ./fs | TIERFS_FS_TEST_WRITES=writeback run -tags ci,nightly
  ;;
race)
  test_files ci,nightly | packages_of | grep -vE "$not_raced" | run -race -p 4 -timeout 80m -tags ci,nightly
  echo "== the race detector in the daemon, under a real Kafka"
  tagged raced | packages_of | TIERFS_RACE=1 run -p 1 -parallel 4 -tags raced -exec "$only_tagged raced"
  ;;
*)
  echo "unknown suite '$suite'; use default, ci, all or race" >&2
  exit 2
  ;;
esac

if [ -e "$work/failed" ]; then
  echo "== failed, with TIERFS_TEST_SEED=${TIERFS_TEST_SEED:-0}" >&2
  grep -F ' fail ' "$times" >&2
  exit 1
fi
