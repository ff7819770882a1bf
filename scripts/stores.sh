#!/usr/bin/env bash
# stores.sh DIR [rclone]: installs MinIO, SeaweedFS, rclone, the AWS CLI and jq from conda-forge into
# DIR, for `make test-stores`. With rclone it installs only that program, for `make bench`.
set -euo pipefail

packages=(rclone=1.73.3)
if [ "${2-}" != rclone ]; then
  packages+=(minio-server=2025.01.20.14.49.07 seaweedfs=4.18 awscli=2 jq=1)
fi
command -v micromamba >/dev/null || {
  echo "micromamba is missing. It installs these packages from conda-forge: ${packages[*]}" >&2
  echo "Install micromamba as the Mamba project's manual describes, put it in PATH, and run make again." >&2
  exit 1
}
micromamba create -q -y -p "$(realpath -m "$1")" --override-channels -c conda-forge "${packages[@]}"
