#!/usr/bin/env bash
# test-all.sh [PART,...]: runs the jobs of scripts/test-jobs.sh, and prints a summary. A run continues
# after a failure. The exit status is 0 if every job of the selected parts has passed.
#
# The parts run one after another, and the tests with brokers often wait. So the part "background",
# whose jobs do not depend on real time, runs beside the others on the CPU time that they leave. Only
# the part "quiet" runs alone.
#
# build/test-all has the time of each test, and in the file "results" that of each job.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."

state=build/test-all

# run_job PART KIND TARGET appends a line to the results: passed|failed SECONDS CPU-SECONDS PART KIND TARGET.
run_job() {
  local result=passed TIMEFORMAT='%0R %0U %0S' record=$state/$2+${3//\//+} seconds user system

  { time scripts/test-jobs.sh "$2" "$3" "$record.times" 2>&1 || result=failed; } 2>"$record.time"
  read -r seconds user system <"$record.time"
  rm "$record.time"

  echo "$result $seconds $((user + system)) $*" >>"$state/results"
}

# run_part PART runs the jobs of a part.
run_part() {
  local width
  width=$(awk -v part="$1" '$1 == part { print $2; exit }' "$state/jobs")

  # After Ctrl-C xargs exits at once, but cat waits until the jobs have removed their sandboxes.
  echo "== $(date +%T) $1"
  awk -v part="$1" '$1 == part { print $1, $3, $4 }' "$state/jobs" |
    xargs -L 1 -P "$width" scripts/test-all.sh --job | (trap '' INT TERM && cat)
}

# summarize prints the results, and fails unless every job has passed.
summarize() {
  awk -v minutes="$((SECONDS / 60))" '
    NR == FNR { if (!jobs[$1]++) parts[++n] = $1; width[$1] = $2; missing++; next }
    { seconds[$4] += $2; cpu[$4] += $3 }
    $1 == "passed" { passed[$4]++; missing-- }
    $1 == "failed" { failures = failures "failed: " $5 " " $6 " (part " $4 ")\n" }
    END {
      printf "%-14s %7s %7s %7s %11s\n", "part", "jobs", "passed", "minutes", "CPU minutes"
      for (i = 1; i <= n; i++) {
        p = parts[i]
        printf "%-14s %7d %7d %7.1f %11.1f\n", p, jobs[p], passed[p], seconds[p] / width[p] / 60, cpu[p] / 60
      }
      printf "%s== %s after %d minutes\n", failures, missing ? "NOT PASSED" : "passed", minutes
      exit (missing > 0)
    }' "$state/jobs" "$state/results"
}

case ${1-} in
--job)
  trap 'exit 130' INT TERM
  run_job "${@:2}"
  exit
  ;;
--background)
  # The kernel first divides the CPU time among sessions, and each daemon of a test starts one.
  if [ -e /proc/self/autogroup ]; then echo 19 >/proc/self/autogroup; fi
  chrt --idle --pid 0 $$
  run_part background
  exit
  ;;
esac

export GOFLAGS="${GOFLAGS-} -trimpath" # as in the Makefile, so that a direct call shares the build cache
jobs=$(scripts/test-jobs.sh list)
parts=$(awk '!seen[$1]++ { print $1 }' <<<"$jobs" | xargs)

IFS=', ' read -ra selected <<<"${1:-$parts}"
for part in "${selected[@]:-}"; do
  if [[ -z $part || " $parts " != *" $part "* ]]; then
    echo "unknown part '$part'; the parts are: $parts" >&2
    exit 2
  fi
done

rm -rf "$state"
mkdir -p "$state"
: >"$state/results"
for part in "${selected[@]}"; do grep "^$part " <<<"$jobs"; done >"$state/jobs"

TIERFS_TEST_BINARIES=$(mktemp -d)
export TIERFS_TEST_BINARIES
chmod 755 "$TIERFS_TEST_BINARIES" # tests run the binaries as other users, too
trap 'rm -rf "$TIERFS_TEST_BINARIES"' EXIT

is_selected() { [[ " ${selected[*]} " = *" $1 "* ]]; }

# Ctrl-C does not reach the background, which has a session of its own.
background=
trap '[ -z "$background" ] || kill -- "-$background" || true; wait; exit 130' INT TERM

# The summary notices a job that was killed.
if is_selected quiet; then run_part quiet || true; fi
if is_selected background; then
  # Each simulated mount searches /proc for users of its directory. The brokers' files would cost a fifth of its time.
  setsid unshare --pid --fork --mount-proc scripts/test-all.sh --background &
  background=$!
fi
for part in "${selected[@]}"; do
  if [[ $part != quiet && $part != background ]]; then run_part "$part" || true; fi
done
wait

summarize
