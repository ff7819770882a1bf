# shellcheck shell=bash
# two_disks.sh sets up the disks /data1 and /data2, each with the log directory kafka of the user 4242.
# A disk cannot be mounted while the file /trial/diskN.failed exists.
mount --make-rshared / # as systemd does outside a container
mkdir -p /usr/share/tierfs /etc/tierfs /etc/systemd/system/{kafka,tierfs@}.service.d
ln -s /trial/systemd /usr/share/tierfs/systemd
rm -rf /run/units/kafka.service.d
ln -s /etc/systemd/system/kafka.service.d /run/units/
echo 'store.url = "fs:/trial/store"' >/etc/tierfs/tierfs.toml
echo 'kafka:x:4242:4242::/:/bin/false' >>/etc/passwd
echo 'kafka:x:4242:' >>/etc/group

for n in 1 2; do
  mkdir -p /trial/store /data$n /trial/disk$n/kafka
  chown 4242:4242 /data$n /trial/disk$n/kafka # so the broker could write below the missing disk
  cat >/run/units/device$n.service <<END
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
ExecStart=/bin/sh -c '[ ! -e /trial/disk$n.failed ]'
END
  cat >/run/units/data$n.mount <<END
[Unit]
Requires=device$n.service
After=device$n.service
[Mount]
What=/trial/disk$n
Where=/data$n
Options=bind
END
done

# stop_all leaves the units as they are before a boot.
stop_all() {
  systemctl stop kafka
  systemctl stop tierfs@data1-kafka tierfs@data2-kafka data1.mount data2.mount
  systemctl reset-failed
}
