#!/usr/bin/env bash
# release.sh DIR VERSION: adds the Helm chart, the release notes and the checksums to the packages
# and images in DIR.
set -euo pipefail
dir=$(realpath "$1")
version=$2
cd "$(dirname "$0")/.."
epoch=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}

tar --create --gzip --sort=name --mtime="@$epoch" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
  --file "$dir/tierfs-$version-chart.tgz" --directory packaging/helm tierfs

awk -v version="${version%-dev}" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >"$dir/NOTES.md"
[ -s "$dir/NOTES.md" ] || { echo "CHANGELOG.md has no section for ${version%-dev}; add one" >&2; exit 1; }

cd "$dir"
sha256sum tierfs* >SHA256SUMS
