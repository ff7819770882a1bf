#!/usr/bin/env bash
# test-all.sh [--status] [PART,...]: runs those jobs of scripts/test-jobs.sh that have not passed on
# this tree, and prints a summary. With --status it runs nothing. The exit status is 0 if all jobs of
# the selected parts have passed.
#
# A run continues after a failure, and records each job as soon as it ends, so you can interrupt it.
# The next run begins with what has failed.
#
# A pass counts for the content of the working tree, so a commit does not affect it.
#   - After a change of a _test.go file, its package and the part "checks" run again. So do the
#     packages that may read Go source: those in internal/tools, and those with a string that ends
#     in ".go".
#   - All jobs run again after a change of any other file that git does not ignore, including the
#     manual, or of the version or flags of Go, the kernel, or a TIERFS_ or RAPID_ variable.
#   - A job gets no pass if such a file changes during the run.
#   - Remove build/test-all after you upgrade other software on the machine, such as Java.
#
# build/test-all has a file for each job with its last result, the hash of its inputs and its seconds.
# Go's test cache cannot replace that: it does not know what child processes read, and many tests
# build tierfs in one.
set -euo pipefail
shopt -s inherit_errexit

if [[ ${1-} = --help || ${1-} = -h ]]; then
  sed -nE '1d; /^#/!q; s/^# ?//p' "$0"
  exit
fi

cd "$(dirname "$0")/.."

state=build/test-all

# each_file COMMAND... passes the files that git does not ignore to a command.
each_file() {
  local file
  git ls-files -z --cached --others --exclude-standard | LC_ALL=C sort -zu |
    while IFS= read -rd '' file; do
      if [ -f "$file" ]; then printf './%s\0' "$file"; fi
    done | xargs -0 "$@"
}

# inputs prints what the results depend on.
inputs() {
  each_file sha256sum
  each_file stat -c '%a %n'

  uname -r
  go env GOVERSION GOFLAGS GOEXPERIMENT GOARCH CGO_ENABLED | xargs -n 1 | LC_ALL=C sort -u
  env -u TIERFS_TEST_BINARIES | sed -nE '/^(TIERFS_|RAPID_|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|RACE)=)/p' | LC_ALL=C sort
}

# change_times also reveals an edit that was undone.
change_times() { each_file stat -L -c '%.9Z %n'; }

# hash_for KIND TARGET hashes the lines of its standard input that concern a job. Those are all but
# the test files of other packages, unless the job may read Go source.
hash_for() {
  if [[ $1 = make || $2 = internal/tools/* ]] || grep -qs '\.go"' "$2"/*.go; then
    cat
  else
    awk -v own=" ./$2/" '!/_test\.go$/ || index($0, own)'
  fi | sha256sum | cut -d ' ' -f 1
}

record_of() { echo "$state/$1+${2//\//+}"; }

# run_job KIND TARGET runs a job, and records its result unless it is interrupted.
run_job() {
  local record hash before after result=passed
  record=$(record_of "$@")
  hash=$(hash_for "$@" <"$work/inputs")
  before=$(hash_for "$@" <"$work/change-times")

  : >"$record.times"
  if ! scripts/test-jobs.sh "$@" "$record.times"; then
    echo "== failed: $*"
    result=failed
  fi

  # The comparison is with the start of the whole run, because its jobs share their binaries.
  after=$(change_times | hash_for "$@")
  if [[ $result = passed && $after != "$before" ]]; then
    echo "== not counted, because files have changed during the run: $*"
    change_times | diff "$work/change-times" - | grep -m 4 '^[<>]' || true
    return
  fi

  echo "$result $hash $SECONDS" >"$record.new"
  mv "$record.new" "$record"
}

# run_jobs TITLE runs the lines of `results` on its standard input, which must be of one part.
run_jobs() {
  local lines width
  lines=$(cat)
  [ -n "$lines" ] || return 0
  read -r _ _ _ width _ <<<"$lines"

  # After Ctrl-C xargs exits at once, but cat waits until the jobs have removed their sandboxes.
  echo "== $(date +%T) $1"
  cut -d ' ' -f 5- <<<"$lines" | xargs -L 1 -P "$width" scripts/test-all.sh --job "$work" | (trap '' INT TERM && cat)
}

# results prints a line for each job: passed|failed|pending SECONDS PART WIDTH KIND TARGET.
results() {
  local part width kind target record result hash seconds
  inputs >"$work/inputs"

  scripts/test-jobs.sh list | while read -r part width kind target; do
    result=pending seconds=0
    record=$(record_of "$kind" "$target")
    if [ -s "$record" ]; then read -r result hash seconds <"$record"; fi

    if [[ $result = passed && $hash != "$(hash_for "$kind" "$target" <"$work/inputs")" ]]; then
      result=pending
    fi
    echo "$result $seconds $part $width $kind $target"
  done
}

# finish prints the summary for the tree as it is now, and exits.
finish() {
  results >"$work/results"

  echo "== make test-all"
  awk -v selected=" ${selected[*]} " '
    !($3 in seconds) { parts[++n] = $3 }
    { count[$3, $1]++; seconds[$3] += $2 / $4 }
    $2 > longest[$3] { longest[$3] = $2 }
    $1 == "failed" { failures = failures "failed in its last run: " $5 " " $6 " (part " $3 ")\n" }
    $1 != "passed" { if (index(selected, " " $3 " ")) missing++; else others++ }
    END {
      printf "%-14s %7s %7s %7s %7s\n", "part", "passed", "failed", "pending", "minutes"
      for (i = 1; i <= n; i++) {
        p = parts[i]
        if (longest[p] > seconds[p]) seconds[p] = longest[p]
        printf "%-14s %7d %7d %7d %7.1f\n", p, count[p, "passed"], count[p, "failed"], count[p, "pending"], seconds[p] / 60
      }
      printf "%s", failures

      if (missing) print "== NOT PASSED on this tree: " missing " of the selected jobs"
      else if (others) print "== the selected parts have passed on this tree, but not all others"
      else print "== all parts have passed on this tree"
      exit (missing > 0)
    }' "$work/results"
  exit 0
}

if [ "${1-}" = --job ]; then # from run_jobs
  trap 'exit 130' INT TERM
  work=$2
  run_job "$3" "$4"
  exit
fi

to_run=(failed pending)
if [ "${1-}" = --status ]; then
  to_run=()
  shift
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work" # tests run the binaries as other users, too
export TIERFS_TEST_BINARIES=$work
export GOFLAGS="${GOFLAGS-} -trimpath" # as in the Makefile, so that a direct call has the same inputs

change_times >"$work/change-times" # before the hashes, so that no edit falls between the two
results >"$work/results"

parts=$(awk '!seen[$3]++ { print $3 }' "$work/results" | xargs)
IFS=', ' read -ra selected <<<"${1:-$parts}"
for part in "${selected[@]:-}"; do
  if [[ -z $part || " $parts " != *" $part "* ]]; then
    echo "unknown part '$part'; the parts are: $parts" >&2
    exit 2
  fi
done

mkdir -p "$state"

trap finish INT TERM
for result in "${to_run[@]}"; do
  for part in "${selected[@]}"; do
    sed -nE "/^$result [0-9]+ $part /p" "$work/results" | run_jobs "$part: the $result jobs" || finish
  done
done
finish
