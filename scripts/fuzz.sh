#!/usr/bin/env bash
# fuzz.sh DURATION: finds every native fuzz target of the module, and runs each for DURATION.
set -euo pipefail
duration=$1
cd "$(dirname "$0")/.."

# run TARGET PACKAGE. Before Go 1.27 the fuzzer sometimes reports the end of its time as a failure,
# although no input has failed (golang/go#75804). Such a run counts as passed.
run() {
  local out status=0
  out=$(go test -tags system,ci,nightly -run '^$' -fuzz "^$1\$" -fuzztime "$duration" -parallel 2 "$2" 2>&1) || status=$?
  echo "$out"
  if [[ $out != *"Failing input"* && $out != *"seed corpus entry"* ]] && grep -qxE ' +context deadline exceeded' <<<"$out"; then
    return 0
  fi
  return "$status"
}

count=0
while IFS=: read -r file target; do
  echo "fuzz $target in ./$(dirname "$file") for $duration"
  run "$target" "./$(dirname "$file")"
  count=$((count + 1))
done < <(grep -rnoE --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed -E 's/^\.\/([^:]*):[0-9]+:func /\1:/' | sort)
[ "$count" -gt 0 ] || { echo "there is no fuzz target: something is wrong with the search" >&2; exit 1; }
echo "$count fuzz targets ran"
