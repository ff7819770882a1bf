# shellcheck shell=bash
# trial.sh: runs under a systemd with the units for tierfs and a broker. It ends tierfs in several ways, and then reboots; $1 is the number of the boot.
# The last line says "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh

if [ "$boot" = 2 ]; then
  echo "after the reboot"
  [ "$(lines)" -ge "$(cat /trial/lines)" ] || fail "lines are lost"
fi
until_true "the broker runs" active $broker
mounted /var/lib/kafka || fail "nothing is mounted"
grows
if [ "$boot" = 2 ]; then
  echo passed
  systemctl start --no-block poweroff.target
  exit
fi

[ "$version" -lt 257 ] || supervised_by systemd || fail "tierfs does not use the file descriptor store"
before=$(pid $broker)
survives_kills 8
[ "$version" -lt 257 ] || supervised_by systemd || fail "tierfs has stopped using the file descriptor store"

if [ "$version" -ge 257 ]; then
  old=$(pid $tierfs)
  kill -STOP "$old"
  until_true "a daemon that hangs is replaced" other_than "$old" $tierfs
  grows
  echo "replaced a daemon that hangs"

  old=$(pid $tierfs)
  systemctl kill --signal=KILL $tierfs
  until_true "another daemon serves" other_than "$old" $tierfs
  grows
  echo "killed all processes of the unit"
  [ "$(pid $broker)" = "$before" ] || fail "the broker was stopped"
else
  old=$(pid $tierfs)
  kill -9 "$old"
  until_true "tierfs is started again after its main process was killed" other_than "$old" $tierfs
  systemctl start $broker
  grows
  echo "killed the main process"
fi

old=$(pid $tierfs) before=$(pid $broker)
systemctl restart $tierfs
until_true "tierfs runs again" other_than "$old" $tierfs
until_true "the broker runs again" other_than "$before" $broker
grows
echo "restarted"
lines >/trial/lines
echo passed
systemctl start --no-block reboot.target
