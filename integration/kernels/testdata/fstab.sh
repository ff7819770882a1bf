# shellcheck shell=bash
# fstab.sh: a broker whose disk comes late, and another one whose tierfs stands in /etc/fstab. The last line says "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh

second=/trial/second
both_grow() {
  grows
  grows $second
}
gone() { ! mounted "$1"; }

if [ "$boot" = 2 ]; then
  echo "after the reboot"
fi
until_true "the broker on the late disk runs" active $broker
until_true "the other broker runs" active second.service
[ -e /trial/disk-was-late ] || fail "the disk was not waited for"
rm /trial/disk-was-late
for dir in /var/lib/kafka $second; do
  mounted "$dir" || fail "nothing is mounted on $dir"
  [ -s "$dir"/meta.properties ] || fail "$dir is not what is on the disk"
done
both_grow
if [ "$boot" = 2 ]; then
  [ "$(lines)" -ge "$(cat /trial/lines)" ] || fail "lines are lost"
  [ "$(lines $second)" -ge "$(cat /trial/lines2)" ] || fail "lines of the second broker are lost"
  echo passed
  systemctl start --no-block poweroff.target
  exit
fi

before=$(pid $broker) before2=$(pid second.service)
for p in /proc/[0-9]*; do
  case $(tr '\0' ' ' 2>/dev/null <"$p/cmdline") in *"tierfs daemon"*) kill -9 "${p#/proc/}" ;; esac
done
both_grow
[ "$(pid $broker) $(pid second.service)" = "$before $before2" ] || fail "a broker was stopped"
echo "killed each daemon"

systemctl start shell@var-lib-kafka
systemctl stop $broker
systemctl stop --no-block $tierfs
until_true "tierfs says who is in the way" grep -q 'not unmounted yet.*sleep' /trial/log
mounted /var/lib/kafka || fail "the mount went away below a shell"
systemctl stop shell@var-lib-kafka
until_true "the mount ends when the shell has gone" gone /var/lib/kafka
systemctl start $broker
grows
echo "stopped with a shell in the mount"

systemctl stop second.service
systemctl stop trial-second.mount
gone $second || fail "trial-second.mount is stopped, but still mounted"
for p in /proc/[0-9]*; do
  case $(tr '\0' ' ' 2>/dev/null <"$p/cmdline") in "tierfs mount $second"*) fail "process ${p#/proc/} is left" ;; esac
done
systemctl start second.service
mounted $second || fail "the broker has started on the bare directory"
grows $second
echo "stopped and started the mount of /etc/fstab"

systemctl start shell@var-lib-kafka shell@trial-second
lines >/trial/lines
lines $second >/trial/lines2
echo passed
systemctl start --no-block reboot.target
