# shellcheck shell=bash
# disks.sh: a broker with two log directories, of which the second fails in several ways. The last line
# says "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh

if [ "$boot" = 2 ]; then # trial.sh covers the boot
  echo passed
  systemctl --force poweroff
  exit
fi

until_true "the broker runs" active $broker
systemctl stop $broker $tierfs
# shellcheck source=integration/kernels/testdata/two_disks.sh
. /trial/two_disks.sh
second=tierfs@data2-kafka.service

# Like Kafka, this broker keeps a lock file open, creates a missing directory, and continues without
# one that fails.
cat >/trial/broker.sh <<'END'
command exec 3>/data2/kafka/.lock
while sleep 0.05; do
  for dir in /data2/kafka /data1/kafka; do
    { mkdir -p $dir && echo line >>$dir/written; } 2>/dev/null
  done
done
END
printf '[Service]\nUser=4242\nExecStart=/bin/sh /trial/broker.sh\n' >/run/units/$broker
for n in 1 2; do echo version=1 >/trial/disk$n/kafka/meta.properties; done
bash -e /trial/drop-ins.sh
if [ "$version" -lt 257 ]; then
  bash -e /trial/before-257.sh
  cp /etc/systemd/system/tierfs@.service.d/* /run/units/tierfs@.service.d/
  systemctl daemon-reload
fi

starts_with_both() {
  systemctl start $broker || fail "the broker does not start"
  mounted /data2/kafka || fail "the broker has not waited for the mount"
  grows /data1/kafka
  grows /data2/kafka
}
uses_only_first() {
  local before
  before=$(lines /data2/kafka)
  for _ in 1 2 3; do grows /data1/kafka; done # the broker tries the second directory in between
  [ "$(lines /data2/kafka)" = "$before" ] || fail "the broker writes to the unmounted directory"
}

starts_with_both
stop_all

touch /trial/disk2.failed
systemctl start $broker || fail "a failed disk keeps the broker down"
uses_only_first
stop_all
rm /trial/disk2.failed
echo "started without a disk"

# Nothing is evicted, so the unmount has handed the directory back to the broker's user. The mount fails
# too slowly for its start limit, so only the shortened timeout ends the wait on systemd 257.
slow=/run/units/$second.d
cp -r /etc/systemd/system/$second.d $slow
timeout=$(cat $slow/timeout.conf)
echo "${timeout/5min/3}" >$slow/timeout.conf
printf '[Service]\nExecStartPre=/bin/sh -c "sleep 1; exit 1"\n' >$slow/fail.conf
systemctl daemon-reload
systemctl start $broker || fail "a failed mount keeps the broker down"
before=$(pid $broker)
uses_only_first
rm -r $slow
systemctl daemon-reload
systemctl restart $second
uses_only_first
[ "$(pid $broker)" = "$before" ] || fail "the broker was restarted"
systemctl stop $broker
starts_with_both
echo "started without a mount"

before=$(pid $broker) old=$(pid $second)
if [ "$version" -lt 257 ]; then # the mount is dead once the daemon has died too
  systemctl kill --signal=STOP $second
  systemctl kill --signal=KILL $second
  until_true "the broker is restarted" other_than "$before" $broker
else
  kill -9 "$old"
fi
until_true "tierfs runs again" other_than "$old" $second
grows /data1/kafka
grows /data2/kafka
[ "$version" -lt 257 ] || [ "$(pid $broker)" = "$before" ] || fail "the broker was stopped"
echo "killed tierfs"

echo passed
systemctl start --no-block reboot.target
