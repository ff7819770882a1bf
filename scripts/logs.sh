# shellcheck shell=bash
# logs.sh: sourced by the scripts that run tests, which copy the test output into files in $logs.
# After a failure it prints a short summary, because a goroutine dump or a broker's log can bury the
# failure.
logs=$(mktemp -d)
finish() {
  local status=$?
  wait # for background jobs, even after a failure
  [ "$status" = 0 ] || {
    echo "== failed"
    grep -hE -A2 '^ *--- FAIL|^panic: |^FAIL.*\[|^WARNING: DATA RACE' "$logs"/* | cut -c -160 | head -n 12
  } >&2
}
trap finish EXIT
