#!/usr/bin/env bash
# test-jobs.sh defines the jobs of scripts/test-all.sh.
#
#   test-jobs.sh list              prints a line for each job: PART WIDTH KIND TARGET, where WIDTH is
#                                  the number of the part's jobs that run at the same time
#   test-jobs.sh KIND TARGET TIMES runs a job, and appends the time of each test to the file TIMES
#
# The TARGET of the kind "make" is a target of the Makefile. The other kinds test one package:
#
#   test       the files without a tag, and those with system, ci or nightly
#   writeback  the same, with the file system's second write mode
#   race       the same, with the race detector
#   raced      the files with the tag raced, with the race detector in the daemon
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source scripts/test-common.sh

# These packages start real programs, or link the providers' SDKs or the Kafka client, which take
# minutes to compile with the race detector. `make soak` covers the product code.
not_raced='/(cmd|integration|internal/(tools|objstore/(azure|backend|gcs|s3)))(/|$)'
not_raced+='|/(daemon|daemon/(process|storeconn|volumeops)|attach|clusterwatch|kafkaclient)$'

# Of the accident model, only the fixed plans run with the race detector. The others would take hours.
enumerations='^Test(Enumeration|SliceOfTheEnumeration|PermissionAccidents)$'

# part_of KIND PACKAGE prints the part of a job, and its width. Split a part that nears 30 minutes on
# two cores. The last pattern of each group takes the new packages.
part_of() {
  case $1:$2 in
  raced:*) echo race-daemon 1 ;;

  *:internal/suites/accident | *:internal/suites/disaster) echo background 1 ;;

  race:internal/suites/* | race:internal/testutil/* | race:internal/recovery/* | race:upload/backup*) echo race-recovery 2 ;;
  race:*) echo race 3 ;;

  *:integration/kernels) echo quiet 1 ;; # the tutorial runs `tierfs bench`, which fails on a busy machine
  *:integration/cluster | *:integration/coldread | *:integration/readbucket) echo "${2#*/}" 1 ;;
  *:integration/recovery | *:integration/tiering) echo "${2#*/}" 1 ;;
  *:integration/mount | *:integration/takeover) echo mount 1 ;;
  *:integration/crash | *:integration/powercut | *:integration/iggy) echo crash 1 ;;
  *:integration/*) echo integration 1 ;;

  *:cmd/* | *:fs | *:internal/objstore/*) echo commands 2 ;;
  *) echo unit 2 ;;
  esac
}

# jobs_of KIND prints a job for each package on its standard input.
jobs_of() {
  local module package
  module=$(go list -m)

  while read -r package; do
    package=${package#"$module"/}
    echo "$(part_of "$1" "$package") $1 $package"
  done
}

list() {
  local packages
  packages=$(test_files system,ci,nightly | packages_of)

  echo background 1 make lint
  jobs_of test <<<"$packages"
  jobs_of writeback <<<fs
  grep -vE "$not_raced" <<<"$packages" | jobs_of race
  tagged raced | packages_of | jobs_of raced
  printf 'checks 1 make %s\n' build demo test-unprivileged
}

# run OPTION... tests the package. It has its own sandbox, so that a mount left behind fails this job.
run() {
  local sandbox=--memory timeout=60m
  # The background only gets the CPU time that the other parts leave.
  if [[ $(part_of "$kind" "$target") = background* ]]; then timeout=4h; fi
  if [[ /$target =~ $brokers|$on_disk ]]; then sandbox=--no-flush; fi
  if [[ /$target =~ $brokers ]]; then set -- -parallel 4 "$@"; fi

  scripts/sandbox.sh "$sandbox" go test -json -count=1 -timeout "$timeout" "$@" "./$target" |
    go run ./internal/tools/testreport "$times"
}

kind=$1 target=${2-} times=${3-}
case $kind in
list) list ;;
make) make --no-print-directory "$target" ;;
test) run -tags system,ci,nightly ;;
writeback) TIERFS_FS_TEST_WRITES=writeback run -tags system,ci,nightly ;;
race) run -race -tags system,ci,nightly -skip "$enumerations" ;;
raced) TIERFS_RACE=1 run -tags system,raced -exec "$only_tagged raced" ;;
*)
  echo "unknown kind of job '$kind'" >&2
  exit 2
  ;;
esac
