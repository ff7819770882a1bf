# shellcheck shell=bash
# containers.sh DIR TIERFS TIMEOUT_SECONDS: plays a host with a container for tierfs and one for a broker, which appends to a file that it keeps open. DIR is on a real disk.
# It is the first process of a mount namespace of its own. The last line says "passed".
set -eu
dir=$1 tierfs=$2 timeout=$3
here=$(dirname "$0")
export STORE=$dir/store
mkdir -p "$dir"/host/{pv/data,srv/data} "$STORE"
mount --bind "$dir/host" "$dir/host"
mount --make-shared "$dir/host" # as systemd makes everything on a host
pids=()
end() {
  for p in "${pids[@]}"; do kill -9 "$p" 2>/dev/null || true; done # their containers end with them
  awk '/ - fuse.tierfs /{ print $5 }' /proc/self/mountinfo | while read -r left; do umount -l "$left"; done
}
trap end EXIT

fail() {
  echo "FAILED: $*"
  grep fuse.tierfs /proc/self/mountinfo || true
  tail -n 30 "$dir"/*.log
  exit 1
}
until_true() { # until_true WHAT COMMAND...
  local what=$1 end=$((SECONDS + timeout))
  shift
  until "$@" 2>/dev/null; do
    [ $SECONDS -lt $end ] || fail "not within $timeout s: $what"
    sleep 0.05
  done
}
container() { # container NAME PROPAGATION VOLUME COMMAND...: $started is its first process, as the host sees it
  local name=$1 propagation=$2 volume=$3
  shift 3
  unshare --mount --propagation unchanged --pid --fork --kill-child bash "$here/container.sh" "$dir/$name" "$propagation" "$volume" "$tierfs" "$@" >>"$dir/$name.log" 2>&1 &
  pids+=($!)
  until_true "$name starts" runs_below $!
}
runs_below() { # the first process of a container is that of its set-up before it is the command
  started=$(cat "/proc/$1/task/$1/children")
  started=${started%% *}
  [ -n "$started" ] && ! grep -q container.sh "/proc/$started/cmdline"
}
inside() { # inside PID COMMAND...: as `docker exec`
  local pid=$1
  shift
  nsenter --target "$pid" --mount --pid --root --wd=/ "$@"
}
ended() { ! kill -0 "$1"; }
mounts() { grep -c " $1 .* fuse.tierfs " /proc/self/mountinfo || true; }
is_mounted() { [ "$(mounts "$1")" = 1 ] && stat -f "$1" >/dev/null; } # the kernel passes a statfs on to the daemon, whatever it has cached
is_dead() { ! stat -f "$1"; }
more_than() { [ "$(wc -l <"$2/written")" -gt "$1" ]; }
grows() {
  local before
  before=$(wc -l 2>/dev/null <"$1/written" || echo 0)
  until_true "the broker writes to $1" more_than "$before" "$1"
}
daemon_in() { # the process that serves the mount of a container whose first process keeps it
  cat /proc/"$1"/task/*/children | tr ' ' '\n' | grep -m 1 . || true
}
other_daemon() { local d; d=$(daemon_in "$1"); [ -n "$d" ] && [ "$d" != "$2" ]; }

serve=(/tierfs mount /volume/data --store fs:/store)
broker=(sh -c 'exec >>/volume/data/written; while echo line && sleep 0.01; do :; done')
pv=$dir/host/pv
echo 'version=1' >"$pv/data/meta.properties"

echo "a container beside the broker's"
container tierfs rshared "$pv" "${serve[@]}"
sidecar=$started
until_true "the host sees the mount" is_mounted "$pv/data"
container broker rslave "$pv" "${broker[@]}"
first=$started
grows "$pv/data"
old=$(daemon_in "$sidecar")
kill -9 "$old"
until_true "another daemon serves" other_daemon "$sidecar" "$old"
grows "$pv/data"
ended "$first" && fail "the broker ended with a daemon"

echo "the broker's container is started again"
kill -9 "$first"
until_true "the broker ends" ended "$first"
container broker rslave "$pv" "${broker[@]}"
first=$started
grows "$pv/data"

echo "the container of tierfs is killed, and started again"
inside "$first" sync /volume/data/written
before=$(wc -l <"$pv/data/written")
kill -9 "$sidecar"
until_true "the broker gets an error, and ends" ended "$first"
is_dead "$pv/data" 2>/dev/null || fail "the mount lives without a daemon"
container broker rslave "$pv" sleep 1000 # before there is a mount again
early=$started
container tierfs rshared "$pv" "${serve[@]}"
sidecar=$started
until_true "the host sees another mount, and only that" is_mounted "$pv/data"
inside "$early" stat -f /volume/data >/dev/null || fail "a container that was started before does not see it"
more_than $((before - 1)) "$pv/data" || fail "lines are lost"
kill -9 "$early"
container broker rslave "$pv" "${broker[@]}"
first=$started
grows "$pv/data"

echo "the end of a pod: the broker, then tierfs"
kill -TERM "$first"
kill -KILL "$first"
until_true "the broker ends" ended "$first"
kill -TERM "$sidecar"
until_true "tierfs ends" ended "$sidecar"
[ "$(mounts "$pv/data")" = 0 ] || fail "the host has a mount left"

srv=$dir/host/srv
echo 'version=1' >"$srv/data/meta.properties"
host=("$tierfs" mount --background --store "fs:$STORE" --log-file "$dir/host.log" "$srv/data")

echo "tierfs on the host, the directory above the mount in the container"
container broker rslave "$srv" sleep 1000
early=$started
"${host[@]}"
inside "$early" test -e /volume/data/meta.properties || fail "the container does not see the mount"
"$tierfs" unmount "$srv/data" || fail "a container that does not use the mount keeps it"
inside "$early" grep -q fuse.tierfs /proc/self/mountinfo && fail "the container has kept the mount"
kill -9 "$early"

echo "tierfs on the host, mounted before the container starts, which receives no mounts"
"${host[@]}"
container broker rprivate "$srv" "${broker[@]}"
first=$started
grows "$srv/data"
"$tierfs" unmount "$srv/data" 2>"$dir/refused.log" && fail "unmounted below a broker"
grows "$srv/data"
kill -9 "$first"
until_true "the broker ends" ended "$first"
until_true "it can be unmounted" "$tierfs" unmount "$srv/data"
echo passed
