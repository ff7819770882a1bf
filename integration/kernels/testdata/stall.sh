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
  # A takeover only reads, so a frozen disk does not stop it. It does wait to open a FIFO.
  volume=/run/disk/.tierfs/volume
  mkfifo /run/disk/fifo
  cp --archive $volume /run/disk/volume
  ln --force /run/disk/fifo $volume
  kill -KILL "$(pid $tierfs)"
  SECONDS=0
  timeout 60 stat --file-system /var/lib/kafka >/dev/null 2>&1 && result=served || result=$?
  waited=$SECONDS
  mv /run/disk/volume $volume
  : <>/run/disk/fifo # the next daemon may be waiting already
  echo "a takeover that hangs ended with $result after $waited s"
  if [ "$result" != 1 ] || [ $waited -lt 28 ]; then fail "the mount was not aborted after 30 s"; fi
  until_true "tierfs mounts again" eval 'tierfs status --json /var/lib/kafka 2>/dev/null | grep -q "\"takeovers\": 0,"'
fi
echo passed
systemctl start --no-block reboot.target
