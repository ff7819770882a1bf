# shellcheck shell=bash
# serve.sh: runs the read replica's unit on the encrypted store in /trial/sample. The last line says
# "passed".
# shellcheck source=integration/kernels/testdata/common.sh
. /trial/common.sh
tierfs="tierfs-serve.service"

listens() { (: </dev/tcp/127.0.0.1/9092) 2>/dev/null; }
has() { [ "$(systemctl show --property="${1%=*}" $tierfs)" = "$1" ]; } # has PROPERTY=VALUE
resumes_at() {
  local first
  until_true "the server listens" listens
  first=$(/trial/consumer) || fail "the consumer has failed"
  [ "$first" = "$1" ] || fail "the group has resumed at offset $first, not at $1"
}

# Credentials need shared mounts, which systemd sets up itself only outside a container.
mount --make-rshared /run

# Only /trial outlasts a boot. systemd keeps the state of dynamic users in /var/lib/private.
install -d -m 700 /trial/state /var/lib/private
mount --bind /trial/state /var/lib/private

install -m 600 /dev/null /etc/tierfs/tierfs.toml # a mount's, which the server must not need
install -m 600 /dev/null /etc/tierfs/serve.env
echo 'SERVE_FLAGS="--from fs:/trial/sample/bucket?prefix=tierfs"' >/etc/tierfs/serve.env
mkdir /run/units/$tierfs.d
cat >/run/units/$tierfs.d/identity.conf <<END
[Service]
LoadCredential=identity:/trial/sample/identity.key
Environment=TIERFS_ENCRYPTION_IDENTITY_FILE=%d/identity
StandardOutput=append:/trial/log
END
systemctl daemon-reload
systemctl start $tierfs || fail "the unit does not start"

if [ "$boot" = 1 ]; then
  resumes_at 0
  main=$(pid $tierfs)
  grep -Eq '^Uid:(\s+[1-9][0-9]*){4}$' "/proc/$main/status" || fail "the server runs as root"
  grep -Eq '^CapEff:\s+0+$' "/proc/$main/status" || fail "the server has capabilities"

  kill -9 "$main"
  until_true "systemd restarts the server" other_than "$main" $tierfs
  resumes_at 3

  main=$(pid $tierfs)
  kill -QUIT "$main" # Go ends the process as it does after a panic
  until_true "systemd restarts the server after a crash" other_than "$main" $tierfs

  echo passed
  systemctl start --no-block reboot.target
  exit
fi

resumes_at 6
systemctl stop $tierfs
has ActiveState=inactive || fail "the server has failed to stop"
[ -z "$(ls -A /var/cache/tierfs-serve/ 2>&1)" ] || fail "the server has left its cache"

echo 'SERVE_FLAGS="--unknown"' >/etc/tierfs/serve.env
systemctl start $tierfs || true # the process may end before or after the job
until_true "the unit fails with a wrong flag" has ActiveState=failed
has NRestarts=0 || fail "systemd has retried a wrong flag"

echo passed
systemctl --force poweroff
