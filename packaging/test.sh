#!/usr/bin/env bash
# test.sh OLD NEW: installs the deb and the rpm of directory OLD, upgrades them to those of NEW under a running mount with a writer, and removes
# them; then runs what NEW has for arm64, and the container image. All of it happens in namespaces and on copies of this machine's root
# directory, which vanish at the end. Run it in scripts/sandbox.sh, as root.
set -euo pipefail
if [ "${INSIDE:-}" != yes ]; then
  INSIDE=yes exec unshare --mount --pid --fork --kill-child --propagation private -- "$0" "$@"
fi
old=$(realpath "$1") new=$(realpath "$2")
work=$(mktemp -d)
fail() { echo "FAIL: $*" >&2; exit 1; }

# machine ROOT: a copy of this machine in which everything may be changed. The broker's directory is on a real disk.
machine() {
  mkdir -p "$1" "$1.memory" "$1.disk/kafka/orders-0" "$1.disk/store"
  mount -t tmpfs none "$1.memory"
  mkdir "$1.memory/upper" "$1.memory/work"
  mount -t overlay -o "lowerdir=/,upperdir=$1.memory/upper,workdir=$1.memory/work" none "$1"
  devices "$1"
  mkdir -p "$1/srv/broker" "$1/packages"
  mount --bind "$1.disk" "$1/srv/broker"
}
devices() {
  mkdir -p "$1"/{proc,dev,run}
  mount -t proc none "$1/proc"
  mount --rbind /dev "$1/dev"
  mount -t tmpfs none "$1/run" # no systemd, and no sockets of this machine's mounts
}

later=/usr/lib/systemd/system/tierfs@.service.d/systemd-257.conf # only for systemd 257 and later

# wait_for FILE WORD: returns when WORD is in FILE.
wait_for() {
  for _ in $(seq 600); do
    ! grep -qs -- "$2" "$1" || return 0
    sleep 0.1
  done
  cat "$1" >&2
  fail "no \"$2\" in $1"
}

# life ROOT INSTALL REMOVE OLD NEW: the commands take a package, or its name, as their last argument.
# shellcheck disable=SC2086,SC2015 # the commands have several words; fail must run if either test fails
life() {
  local root=$1 install=$2 remove=$3 was=$4 now=$5 log=$1.log segment=srv/broker/kafka/orders-0/00000000000000000000.log
  cp "$was" "$root/packages/old" && cp "$now" "$root/packages/new"
  chroot "$root" $install /packages/old
  [ "$(readlink -f "$root/usr/sbin/mount.tierfs")" = "$(readlink -f "$root/usr/bin/tierfs")" ] || fail "mount.tierfs is not the program"
  [ -e "$root/usr/lib/sysctl.d/60-tierfs.conf" ] || fail "the kernel's setting is missing"
  [ "$(stat -c %a "$root/etc/tierfs/tierfs.toml")" = 600 ] || fail "others can read the settings"
  echo '# mine' >>"$root/etc/tierfs/tierfs.toml"

  chroot "$root" tierfs mount /srv/broker/kafka --mount-layout generic --store fs:/srv/broker/store >"$log" 2>&1 &
  wait_for "$log" mounted
  (
    exec >>"$root/$segment" # stays open over the upgrade
    n=0
    while [ ! -e "$root.stop" ]; do echo "$((n += 1))"; done
    echo "$n" >"$root.count"
  ) &
  local writer=$!

  chroot "$root" $install /packages/new 2>&1 | tee "$root.upgrade"
  grep -q "took over" "$root.upgrade" || fail "the upgrade took no mount over"
  chroot "$root" tierfs status --json /srv/broker/kafka >"$root.status"
  grep -q '"binary": "/usr/bin/tierfs"' "$root.status" && grep -q '"takeovers": 1' "$root.status" || fail "the old program serves on: $(cat "$root.status")"
  ! chroot "$root" systemctl --version 2>/dev/null | grep -q "^systemd 257" || chroot "$root" grep -q FileDescriptorStoreMax "$later" || fail "no $later"
  tail -n 1 "$root/etc/tierfs/tierfs.toml" | grep -qx '# mine' || fail "the upgrade has replaced the settings"

  if chroot "$root" $remove tierfs >"$root.removal" 2>&1; then fail "removed under a living mount"; fi
  grep -q "/srv/broker/kafka is mounted" "$root.removal" || fail "the refusal does not say what is mounted: $(cat "$root.removal")"
  chroot "$root" tierfs version >/dev/null

  kill -0 "$writer" || fail "the writer has died"
  touch "$root.stop"
  wait "$writer" || fail "a write failed"
  cmp <(seq "$(cat "$root.count")") "$root/$segment" || fail "records are missing"
  chroot "$root" tierfs unmount /srv/broker/kafka
  wait
  chroot "$root" $remove tierfs
  [ ! -e "$root/usr/bin/tierfs" ] && [ ! -L "$root$later" ] || fail "the program or its unit is still there"
  cmp <(seq "$(cat "$root.count")") "$root/$segment" || fail "records are missing after the removal"
}

machine "$work/debian"
life "$work/debian" "dpkg --install" "dpkg --remove" "$old"/*_amd64.deb "$new"/*_amd64.deb
chroot "$work/debian" dpkg --purge tierfs
[ ! -e "$work/debian/etc/tierfs" ] || fail "a purge leaves settings"
echo "ok: deb"

machine "$work/redhat"
printf '#!/bin/sh\necho "systemd 257 (257.8)"\n' >"$work/redhat/usr/bin/systemctl"
life "$work/redhat" "rpm --upgrade --nodeps" "rpm --erase" "$old"/*.x86_64.rpm "$new"/*.x86_64.rpm
echo "ok: rpm"

mkdir "$work/arm"
tar -C "$work/arm" --strip-components=1 -xzf "$new"/*-linux-arm64.tar.gz
qemu-aarch64 "$work/arm/bin/tierfs" version
grep -q "Mozilla Public License" "$work/arm/share/doc/tierfs/third-party-licenses.txt" || fail "the archive lacks the modules' licenses"
echo "ok: arm64"

# A container has no program but tierfs: it mounts without help.
mkdir -p "$work/image" "$work/container"
tar -C "$work/image" -xf "$new"/*-image-amd64.tar
layer=$(sed 's/.*"Layers":\["\([^"]*\)".*/\1/' "$work/image/manifest.json")
tar -C "$work/container" -xzf "$work/image/$layer"
devices "$work/container"
mkdir -p "$work/container/data" "$work/container/store"
chroot "$work/container" /usr/bin/tierfs mount /data --mount-layout generic --store fs:/store >"$work/container.log" 2>&1 &
wait_for "$work/container.log" mounted
chroot "$work/container" /usr/bin/tierfs unmount /data
wait
grep -c CERTIFICATE "$work/container/etc/ssl/certs/ca-certificates.crt" >/dev/null || fail "no certificates"
[ -s "$work/container/usr/share/doc/tierfs/third-party-licenses.txt" ] || fail "the image lacks the modules' licenses"
echo "ok: image"
