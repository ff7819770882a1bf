#!/usr/bin/env bash
# race.sh: runs the race detector on the packages with concurrency, and on tierfs under a real Kafka.
# `make race` runs it inside scripts/sandbox.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/logs.sh

# The excluded packages start real programs, or link the providers' SDKs or the Kafka client, which
# take minutes to compile with the race detector. `make soak` covers them.
packages=$(go list ./... | grep -vE '/(cmd/tierfs|integration|internal/(attach|backend|bench|checkrun|clusterwatch|daemon|doctor|kafkaconn|storeconn|tools)|objstore/(azure|backend|gcs|s3))(/|$)')
export GOFLAGS="${GOFLAGS-} -vet=off" # `make lint` runs vet

# The two skipped tests of fs are sequential, and use thousands of files.
# shellcheck disable=SC2086
go test -race -p 4 -timeout 20m -skip '^(TestLargeDirectory|TestPosixOneProc)$' $packages | tee "$logs/units"
TIERFS_RACE=1 go test -count=1 -timeout 20m -parallel 4 \
  -run '^(TestAdoption|TestBrokersOwnWork|TestKilled|TestStoreOutage|TestTakeover|TestTakeoverUnderFio)$' ./integration | tee "$logs/integration"
