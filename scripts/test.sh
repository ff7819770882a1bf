#!/usr/bin/env bash
# test.sh: runs every test except those of faults.sh and extended.sh once, cheapest first, and stops
# at the first failure. `make test` runs it inside scripts/sandbox.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/faults.sh
. scripts/extended.sh
. scripts/logs.sh

brokers=github.com/tierfs/tierfs/integration
packages=$(go list ./... | grep -vE "/internal/tools/(imports|lint|released)$|^$brokers(/crash|/powercut)?$|$extended") # `make lint` runs the first three
# These packages need a real disk, and mostly wait for the disk, for other programs and for timeouts.
slow=$(grep -E '/(cmd/tierfs|integration|internal/base/sys|objstore/(azure|gcs|s3))(/|$)' <<<"$packages")
units=$(grep -vxF "$slow" <<<"$packages" | grep -v '/fs$')

export GOFLAGS="${GOFLAGS-} -vet=off" # `make lint` runs vet

beside() {
  scripts/sandbox.sh --memory go test -timeout 20m -skip "$fs_on_disk" ./fs
  # shellcheck disable=SC2086
  go test -p 3 -timeout 20m $slow
}
beside >"$logs/beside" 2>&1 &
beside=$!

echo "== unit tests" # "make race" runs them on a real file system
# shellcheck disable=SC2086
scripts/sandbox.sh --memory go test -p 4 -timeout 20m $units | tee "$logs/units"

echo "== a real mount under a real Kafka"
go test -count=1 -timeout 40m -parallel 5 -skip "$faults|$extended_brokers" $brokers | tee "$logs/integration"

status=0
wait "$beside" || status=$?
echo "== meanwhile: the file system, the commands, and the stores' servers"
cat "$logs/beside"
exit "$status"
