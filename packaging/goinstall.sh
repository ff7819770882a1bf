#!/usr/bin/env bash
# goinstall.sh: runs `go install github.com/tierfs/tierfs/cmd/tierfs@VERSION` as a user would, and says what it costs. A clone of this repository stands
# in GitHub's place, and there is no network: the other modules come from Go's cache on this machine, which is left as it was.
# Run it in scripts/sandbox.sh, as root.
set -euo pipefail
if [ "${INSIDE:-}" != yes ]; then
  INSIDE=yes exec unshare --mount --net --pid --fork --kill-child --mount-proc --propagation private -- "$0" "$@"
fi
cd "$(dirname "$0")/.."
work=$(mktemp -d)
version=v0.99.$(git log -1 --format=%ct) # Go takes what it has cached of a version for what that still is

modules=$(go env GOMODCACHE)
mkdir "$work/memory"
mount -t tmpfs none "$work/memory"
mkdir "$work/memory/upper" "$work/memory/work"
mount -t overlay -o "lowerdir=$modules,upperdir=$work/memory/upper,workdir=$work/memory/work" none "$modules"

git clone --quiet --bare --no-hardlinks . "$work/tierfs.git"
git -C "$work/tierfs.git" tag "$version" HEAD
printf '[url "file://%s"]\n\tinsteadOf = https://github.com/tierfs/tierfs\n' "$work/tierfs.git" >"$work/gitconfig"

cd "$work" # no module is here
export GIT_CONFIG_GLOBAL=$work/gitconfig GIT_CONFIG_NOSYSTEM=1 GOPRIVATE=github.com/tierfs/tierfs GOPROXY=off GOSUMDB=off GOBIN=$work/bin
export CGO_ENABLED=0 GOFLAGS=${GOFLAGS--trimpath} GOCACHE=${COLD_CACHE:+$work/cache}
[ -n "$GOCACHE" ] || unset GOCACHE
TIMEFORMAT='it took %R s, and %U s of the processors'
time go install -tags grpcnotrace "github.com/tierfs/tierfs/cmd/tierfs@$version"
"$work/bin/tierfs" version | tee "$work/said"
grep -q "$version" "$work/said" || {
  echo "FAIL: the program does not know its version" >&2
  exit 1
}
du -h --apparent-size "$work/bin/tierfs"
echo "ok: go install"
