#!/usr/bin/env bash
# build.sh OUT ARCH...: makes a deb, an rpm, a tar.gz and a container image in OUT for each architecture (amd64, arm64).
# VERSION overrides cmd/tierfs/VERSION. SOURCE_DATE_EPOCH is the time of all files in the packages: by default that of the commit.
# KINDS chooses some of them: deb,rpm,tar,image. The same commit, Go and variables give the same packages.
set -euo pipefail
out=$(realpath -m "$1")
shift
cd "$(dirname "$0")/.."
version=${VERSION:-$(<cmd/tierfs/VERSION)}
epoch=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
# grpcnotrace saves 15 MB. See the package comment of internal/objstore/gcs.
export CGO_ENABLED=0 GOFLAGS="${GOFLAGS-} -trimpath -tags=grpcnotrace"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
program() { # program ARCH: links tierfs into $work/tierfs-ARCH
  [ -e "$work/tierfs-$1" ] || GOARCH=$1 go build -ldflags "-s -w -X main.version=$version" -o "$work/tierfs-$1" ./cmd/tierfs
}
go build -C packaging/packager -o "$work/packager" .
host=$(go env GOHOSTARCH)
program "$host"
SOURCE_DATE_EPOCH=$epoch "$work/tierfs-$host" texts "$work/texts"
mkdir -p "$out"
for arch in "$@"; do
  program "$arch"
  GOARCH=$arch packaging/licenses.sh >"$work/licenses"
  "$work/packager" -version "$version" -epoch "$epoch" -arch "$arch" -binary "$work/tierfs-$arch" -texts "$work/texts" \
    -licenses "$work/licenses" -kinds "${KINDS:-deb,rpm,tar,image}" -out "$out"
done
