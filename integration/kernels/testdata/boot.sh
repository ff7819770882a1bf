#!/usr/bin/env bash
# boot.sh ROOT WORK UNITS TIERFS: the first process of new namespaces (mounts, processes, control groups, network, IPC, host name). It becomes the systemd of ROOT, which
# sees a temporary copy of that file system, with WORK at /trial, and only the units in UNITS and those that it needs for a reboot.
set -euo pipefail
root=$1 work=$2 units=$3 tierfs=$4

mount --make-rprivate /
mount -t tmpfs tmpfs "$work/top"
mkdir "$work/top/upper" "$work/top/work" "$work/top/root"
new=$work/top/root
mount -t overlay overlay -o "lowerdir=$root,upperdir=$work/top/upper,workdir=$work/top/work" "$new"
mkdir -p "$new"/{proc,sys,run,tmp,dev,etc,trial,usr/local/bin,var/lib/kafka}
mount -t proc proc "$new/proc"
mount --bind "$new/proc/sys" "$new/proc/sys"
mount -o remount,bind,ro "$new/proc/sys" # settings of the whole machine
mount -t sysfs -o ro sysfs "$new/sys"
mount -t cgroup2 cgroup2 "$new/sys/fs/cgroup"
for dir in run tmp dev; do mount -t tmpfs -o mode=755 tmpfs "$new/$dir"; done
for device in null zero full random urandom tty fuse; do
  touch "$new/dev/$device"
  mount --bind "/dev/$device" "$new/dev/$device"
done
ln -s /proc/self/fd "$new/dev/fd"
mount --bind "$work" "$new/trial"
cp -r "$work/etc/." "$new/etc"
cp -r "$units" "$new/run/units"
(cd "$new/lib/systemd/system" && cp reboot.target poweroff.target shutdown.target umount.target final.target systemd-reboot.service systemd-poweroff.service \
  "$new/run/units")
touch "$new/usr/local/bin/tierfs"
mount --bind "$tierfs" "$new/usr/local/bin/tierfs"
for helper in mount.tierfs umount.fuse.tierfs; do ln -sf /usr/local/bin/tierfs "$new/usr/sbin/$helper"; done
if [ -e "$work/etc/fstab" ]; then # the generator of ROOT makes units of it
  mkdir "$new/run/generated"
  chroot "$new" /lib/systemd/system-generators/systemd-fstab-generator /run/generated /run/generated /run/generated
  cp -r "$new/run/generated/." "$new/run/units"
  mkdir "$new/run/units/trial.target.wants"
  ln -s ../second.service "$new/run/units/trial.target.wants"
else
  mount --bind "$work/data" "$new/var/lib/kafka"
  rm -f "$new/etc/fstab"
fi
rm -f "$new/etc/machine-id"
echo 0123456789abcdef0123456789abcdef >"$new/etc/machine-id"
[ -e "$new/etc/passwd" ] || echo root:x:0:0:root:/root:/bin/sh >"$new/etc/passwd"
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin container=test SYSTEMD_UNIT_PATH=/run/units \
  chroot "$new" /lib/systemd/systemd --unit=trial.target --log-target=null --show-status=no
