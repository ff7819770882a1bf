#!/usr/bin/env bash
# promtool.sh FILE: extracts promtool, which checks alert rules and metrics, from Debian's Prometheus
# package into FILE, without installing the package.
set -euo pipefail
file=$(realpath -m "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -q -o DPkg::Lock::Timeout=300 update || echo "note: continuing with the package lists that apt has" >&2
apt-get -q -o APT::Sandbox::User=root download prometheus
dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x --touch ./usr/bin/promtool # with the package's mtime, make would always rebuild the target
mkdir -p "$(dirname "$file")"
mv usr/bin/promtool "$file"
