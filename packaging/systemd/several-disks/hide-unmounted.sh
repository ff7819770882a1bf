#!/bin/sh
# hide-unmounted.sh DIRECTORY runs as root before a broker with several log directories starts. Unless
# tierfs serves the directory, it creates the link /run/tierfs-unmounted/DIRECTORY. The broker's unit
# names that link in InaccessiblePaths=, so systemd hides the link's target from the broker, and Kafka
# takes the directory offline.
set -eu
dir=$1 link=/run/tierfs-unmounted$1
fuse_magic=65735546

rm -f "$link"
if [ "$(stat --file-system --format=%t "$dir")" = $fuse_magic ]; then
  exit 0
fi
echo "tierfs does not serve $dir, so the broker starts without that log directory" >&2

# Without its disk the directory may be missing, and Kafka would then refuse to start, or create it.
# If even root cannot reach the directory, systemd cannot cover it, and does not need to.
mkdir -p "$dir" || dir=/run/tierfs-unmounted.unreachable
mkdir -p "$(dirname "$link")"
ln -s "$dir" "$link"
