#!/usr/bin/env bash
# promtool.sh FILE: puts promtool, which checks alert rules and metrics, into FILE. It is taken out of Debian's package of Prometheus; nothing is installed.
set -euo pipefail
file=$(realpath -m "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -q -o DPkg::Lock::Timeout=300 update
apt-get -q -o APT::Sandbox::User=root download prometheus
dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x --touch ./usr/bin/promtool # with the time of the package, make would fetch it again and again
mkdir -p "$(dirname "$file")"
mv usr/bin/promtool "$file"
