#!/bin/sh
# Before a removal or an upgrade. dpkg calls it with "remove" or another word; rpm with the number of versions that stay.
# A removal is refused while something is mounted: the broker would go on with a file system that nobody can start again.
set -eu

case "${1:-}" in
remove | 0) ;;
*) exit 0 ;;
esac

mounted=$(awk '/ - fuse\.tierfs / { print $5 }' /proc/self/mountinfo 2>/dev/null || true)
[ -n "$mounted" ] || exit 0
for point in $mounted; do
  echo "tierfs: $point is mounted, so the package cannot be removed; stop the broker and the unit that mounts it, or run: tierfs unmount $point" >&2
done
exit 1
