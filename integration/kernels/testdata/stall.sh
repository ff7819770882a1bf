# shellcheck shell=bash
# stall.sh: freezes the disk of a running broker. The last line says "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh

if [ "$boot" = 2 ]; then # trial.sh covers the boot
  echo passed
  systemctl --force poweroff
  exit
fi

until_true "the broker runs" active $broker
systemctl stop $broker $tierfs
cp --archive /trial/device /dev/disk
mkdir /run/disk
mount /dev/disk /run/disk
mount /dev/disk /var/lib/kafka
echo version=1 >/var/lib/kafka/meta.properties
exec {backing}</var/lib/kafka
systemctl start $broker
grows
before="$(pid $tierfs) $(daemon) $(pid $broker)"

# Nothing may end this script while the disk is frozen.
fsfreeze --freeze /run/disk
(echo x >/var/lib/kafka/new && sync /var/lib/kafka/written) &
slow=0 reported=never
for ((SECONDS = 0; SECONDS < 45; )); do
  output=$(timeout 2 tierfs status --json /var/lib/kafka) || slow=$((slow + 1))
  if [ $reported = never ] && [[ $output = *disk-stalled* ]]; then reported=$SECONDS; fi
  sleep 1
done
fsfreeze --unfreeze /run/disk
wait $!

echo "the stall was reported after $reported s"
[ $slow = 0 ] || fail "$slow requests for the status have failed"
if [ $reported = never ] || [ $reported -gt 30 ]; then fail "that is too late"; fi
grows
[ "$(pid $tierfs) $(daemon) $(pid $broker)" = "$before" ] || fail "a process was replaced"
until_true "the problem ends" eval '! tierfs status --json /var/lib/kafka | grep -q disk-stalled'
tierfs status --json /var/lib/kafka | grep -q '"takeovers": 0,' || fail "a daemon has taken over"

if [ "$version" -ge 257 ]; then # a takeover that hangs must not block the broker for long
  # A takeover only reads, so a frozen disk does not stop it. A FUSE mount without a server does.
  volume=/proc/self/fd/$backing/.tierfs/volume
  exec {fuse}<>/dev/fuse
  mount --internal-only --no-canonicalize --types fuse --options "fd=$fuse,rootmode=100000,user_id=0,group_id=0" hung "$volume"
  kill -KILL "$(pid $tierfs)"
  SECONDS=0
  timeout 60 stat --file-system /var/lib/kafka >/dev/null 2>&1 && result=served || result=$?
  waited=$SECONDS
  exec {fuse}>&-
  umount --lazy --no-canonicalize "$volume"
  echo "a takeover that hangs ended with $result after $waited s"
  if [ "$result" != 1 ] || [ $waited -lt 28 ]; then fail "the mount was not aborted after 30 s"; fi
  until_true "tierfs mounts again" eval 'tierfs status --json /var/lib/kafka 2>/dev/null | grep -q "\"takeovers\": 0,"'
fi
echo passed
systemctl start --no-block reboot.target
