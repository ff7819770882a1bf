#!/usr/bin/env bash
# sandbox.sh [--no-flush|--memory] COMMAND...: runs a command with a private TMPDIR. Afterwards it
# detaches any mount that a killed test left there, and removes the directory.
#
# The tests call fsync constantly, so two options make it cheap:
#   --no-flush  TMPDIR is a loop device whose fsync does not wait for the underlying disk.
#   --memory    TMPDIR is a tmpfs, which needs half the CPU time.
#
# The script applies the setting of packaging/sysctl, because the tests kill daemons. It does not
# restore the old value, because other sandboxes may be running.
set -uo pipefail

flush=yes memory=no
case "${1-}" in
--no-flush) flush=no && shift ;;
--memory) memory=yes && shift ;;
esac

root=$(mktemp -d "${TMPDIR:-/tmp}/tierfs-run-XXXXXXXX") || exit 1
root=$(cd "$root" && pwd -P)

no_flush() { # the image is unlinked, so it disappears with the mount
  local disk=$root.disk
  truncate -s "$(df --output=avail -B1 "$root" | tail -n 1)" "$disk" &&
    mkfs.ext4 -q -F -m 0 -O ^has_journal -E nodiscard,lazy_itable_init=1 "$disk" &&
    { flock 9 && mount -o loop,barrier=0 "$disk" "$root"; } 9</dev/loop-control # see internal/testutil/serial
  local status=$?
  rm -f -- "$disk"
  return "$status"
}
# trim periodically frees the space of deleted files. The mount option "discard" would make each
# unlink wait for the underlying disk.
trim() {
  local pause
  trap 'kill "$pause"; exit' TERM
  while :; do
    sleep 10 &
    pause=$!
    wait "$pause"
    fstrim -- "$root"
  done
}
if [ "$flush" = no ] && ! no_flush; then
  echo "note: no loop device could be mounted, so the tests run more slowly on the disk" >&2
  flush=yes
fi
if [ "$memory" = yes ] && ! mount -t tmpfs -o mode=755,size=80% memory "$root"; then
  echo "note: no tmpfs could be mounted, so the tests run more slowly on the disk" >&2
  memory=no
fi
if [ "$flush" = no ]; then
  trim >/dev/null 2>&1 &
  trimmer=$!
fi
chmod 755 "$root" # tests act as other users, too

echo 0 2>/dev/null >/proc/sys/vm/compact_unevictable_allowed || true

mounts() { # the mount points below $root, deepest first
  awk -v root="$root/" 'index($5, root) == 1 { print $5 }' /proc/self/mountinfo | sort -r
}
# shellcheck disable=SC2317 # called by the EXIT trap
clean_up() {
  trap '' PIPE # the reader of the output may have exited
  if [ "$flush" = no ]; then
    kill "$trimmer"
    wait "$trimmer"
  fi
  local left
  left=$(mounts)
  if [ -n "$left" ]; then
    while read -r point; do
      echo "left mounted, detached now: $point" >&2
      umount -f -- "$point" 2>/dev/null || umount -l -- "$point" || true # -f releases processes that wait for a dead daemon
    done <<<"$left"
  fi
  [ -z "$(mounts)" ] || return
  if [ "$flush" = no ] || [ "$memory" = yes ]; then
    umount -- "$root" 2>/dev/null || umount -l -- "$root"
  fi
  rm -rf --one-file-system -- "$root"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

TMPDIR=$root "$@"
status=$?
if [ "$status" = 0 ] && [ -n "$(mounts)" ]; then
  echo "the command succeeded but left a mount behind" >&2
  status=1
fi
exit "$status"
