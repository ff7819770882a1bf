# shellcheck shell=bash
# logs.sh: read by the scripts that run tests. They copy the tests' output into files in the directory $logs.
# What failed is then said again at the end, in few words: a dump of all goroutines or a broker's log may lie between.
logs=$(mktemp -d)
finish() {
  local status=$?
  wait # nothing goes on behind a failure
  [ "$status" = 0 ] || {
    echo "== failed"
    grep -hE -A2 '^ *--- FAIL|^panic: |^FAIL.*\[|^WARNING: DATA RACE' "$logs"/* | cut -c -160 | head -n 12
  } >&2
}
trap finish EXIT
