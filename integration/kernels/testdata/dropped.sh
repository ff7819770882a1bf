# shellcheck shell=bash
# dropped.sh: runs tierfs in a unit that announces a file descriptor store, but keeps nothing. The
# last line says "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh

if [ "$boot" = 2 ]; then # trial.sh covers the boot
  echo passed
  systemctl --force poweroff
  exit
fi

until_true "the broker runs" active $broker
systemctl stop $broker $tierfs
cat >/run/units/tierfs@.service.d/zz-dropped.conf <<END
[Service]
FileDescriptorStoreMax=0
Environment=FDSTORE=1024
END
systemctl daemon-reload
systemctl start $broker
grows
supervised_by process || fail "tierfs relies on a store that has no descriptors"

server() { tierfs status --json /var/lib/kafka | grep -m 1 '"pid"' | tr -dc 0-9; } # the first pid is the daemon's
main=$(pid $tierfs) before=$(pid $broker)
[ "$main" != "$(server)" ] || fail "the daemon is the main process"
serves() { tierfs status --json /var/lib/kafka | grep -q "\"takeovers\": $1,"; }
for takeovers in 1 2; do
  kill -9 "$(server)"
  until_true "another daemon serves" serves $takeovers
  grows
done
sleep 4 # longer than the unit's WatchdogSec in this test, which must not fire
[ "$(pid $tierfs) $(pid $broker)" = "$main $before" ] || fail "systemd has restarted a unit"

# An earlier systemd ends the mount when the main process dies, which trial.sh covers.
if [ "$version" -ge 257 ]; then
  supervisor() { tierfs status --json /var/lib/kafka | grep -A 1 '"kind": "process"' | grep -m 1 '"pid"' | tr -dc 0-9; }
  replaced() { other_than "$main" $tierfs && [ "$(pid $tierfs)" = "$(supervisor)" ]; }
  for _ in 1 2 3; do
    kill -9 "$main"
    until_true "the next supervisor is the main process" replaced
    main=$(pid $tierfs)
    grows
  done
  echo "killed the supervisor 3 times"

  kill -9 "$(server)"
  until_true "another daemon serves" serves 3
  sleep 4 # the watchdog must not fire now either
  grows
  [ "$(pid $tierfs) $(pid $broker)" = "$main $before" ] || fail "systemd has restarted a unit"
fi

# The daemon cannot unmount while a process uses the mount, and systemd must wait for that.
systemctl stop $broker
exec 3</var/lib/kafka
sleep 1 &
exec 3<&-
systemctl stop $tierfs
! mounted /var/lib/kafka || fail "the unit has stopped before tierfs has unmounted"

# The unit must not claim a mount that another service has started.
tierfs mount --background --store fs:/trial/store /var/lib/kafka
systemctl start --no-block $tierfs
until_true "the unit refuses the mount" grep -q "is already mounted" /trial/log
systemctl stop $tierfs
tierfs unmount /var/lib/kafka
systemctl reset-failed

systemctl start $broker
until_true "tierfs runs again" other_than "$main" $tierfs
until_true "the broker runs again" other_than "$before" $broker
grows
echo passed
systemctl start --no-block reboot.target
