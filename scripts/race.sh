#!/usr/bin/env bash
# race.sh: the race detector, on the packages in which goroutines meet, and on a tierfs under a real Kafka; run by `make race` inside scripts/sandbox.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/logs.sh

# The rest starts real programs, or links the providers' SDKs, whose code takes minutes to compile once more: `make soak` does that.
packages=$(go list ./... | grep -vE '/(cmd/tierfs|integration|internal/(imports|lint|released)|objstore/(azure|backend|gcs|s3))(/|$)')
export GOFLAGS="${GOFLAGS-} -vet=off" # `make lint` has looked

# Two tests of fs do one thing after the other, with thousands of files.
# shellcheck disable=SC2086
go test -race -p 4 -timeout 20m -skip '^(TestLargeDirectory|TestPosixOneProc)$' $packages | tee "$logs/units"
TIERFS_RACE=1 go test -count=1 -timeout 20m -parallel 4 \
  -run '^(TestAdoption|TestBrokersOwnWork|TestKilled|TestStoreOutage|TestTakeover|TestTakeoverUnderFio)$' ./integration | tee "$logs/integration"
