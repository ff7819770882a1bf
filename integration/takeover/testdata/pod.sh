#!/bin/bash
# pod.sh SCENARIO TIERFS VOLUME STORE WORK runs as the first process of a pod's PID and network
# namespaces. VOLUME/data is a log directory. Each container has its own mount namespace and /run.
set -eu
scenario=$1 tierfs=$2 volume=$3 store=$4 work=$5
dir=$volume/data
mount --bind "$volume" "$volume"
mount --make-shared "$volume"
cd "$work"

fail() {
  echo "FAILED: $*"
  tail -n 30 ./*.log
  exit 1
}
await() { # await WHAT COMMAND...
  local what=$1 deadline=$((SECONDS + 120))
  shift
  until "$@"; do
    [ $SECONDS -lt $deadline ] || fail "timed out: $what"
    sleep 0.05
  done
}
logged() { [ "$(grep -c "$2" "$1.log")" -ge "${3:-1}" ]; }
exited() { ! kill -0 "$1" 2>/dev/null; }
mounted() { grep -q " $dir .* fuse.tierfs " /proc/self/mountinfo; }

container() { # container NAME VARIABLE COMMAND...
  local name=$1 variable=$2
  shift 2
  : >"$name.log"
  env "$variable=pod" "CONTAINER=$name" unshare --mount --propagation unchanged \
    sh -c 'mount -t tmpfs run /run && exec "$@"' sh "$@" >>"$name.log" 2>&1 &
}
start_release() {
  container release TIERFS_POD "$tierfs" release "$dir"
  release=$!
  await "the release container waits" logged release "waiting for the end"
}
start_sidecar() { # start_sidecar MESSAGE
  container sidecar TIERFS_POD "$tierfs" mount --sidecar --config /dev/null --mount-writes writeback --store "fs:$store" "$dir"
  sidecar=$!
  await "the sidecar logs $1" logged sidecar "$1"
}
in_sidecar() { nsenter --mount --target "$sidecar" "$tierfs" "$@" >>commands.log 2>&1; }
processes() { grep -lsa "CONTAINER=$1" /proc/[0-9]*/environ | cut -d/ -f3; }
gone() { [ -z "$(processes "$1")" ]; }
kill_container() {
  # shellcheck disable=SC2046 # one argument for each process
  kill -STOP $(processes "$1") && kill -KILL $(processes "$1")
  await "$1 has exited" gone "$1"
}

# The broker appends numbers to a file and to an unlinked file, and never syncs or forks. It prints each
# number that it has written. After SIGTERM, it continues until the file "proceed" exists.
start_broker() {
  container broker TIERFS_BROKER python3 -uc '
import itertools, os, signal, sys, time
terminated = []
signal.signal(signal.SIGTERM, lambda *_: terminated.append(1))
log, unlinked = (os.open(sys.argv[1] + name, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for name in ("/written", "/unlinked"))
os.unlink(sys.argv[1] + "/unlinked")
for n in itertools.count(1):
    os.write(log, b"%d\n" % n)
    os.write(unlinked, b"x")
    os.fstatvfs(log)  # needs a daemon
    print(n)
    if terminated and os.path.exists("proceed"):
        break
    time.sleep(0.01)
os.fsync(unlinked)
os.posix_fadvise(unlinked, 0, 0, os.POSIX_FADV_DONTNEED)
assert os.pread(unlinked, n + 1, 0) == b"x" * n
os.close(log)
' "$dir"
  broker=$!
  broker_writes
}
has_written() { [ "$(wc -l <broker.log)" -ge "$1" ] || exited "$broker"; }
broker_writes() { # broker_writes [COUNT]
  await "the broker writes" has_written $(($(wc -l <broker.log) + ${1:-10}))
  ! exited "$broker" || fail "the broker has exited"
}

# All containers get SIGTERM at once, as at a node's shutdown.
end_pod() {
  kill -TERM "$broker" "$sidecar" "$release"
  broker_writes 300
  touch proceed
  wait "$broker" || fail "the broker has not shut down cleanly"
  wait "$release" || fail "the release container has failed"
  await "the sidecar has exited" gone sidecar
  ! mounted || fail "the mount remains"
  cmp broker.log "$dir/written" || fail "acknowledged writes are lost"
}

start_release
start_sidecar msg=mounted
start_broker

case $scenario in
shutdown)
  end_pod
  ;;
takeover)
  segments=$(cat "$dir"/cold-0/*.log | cksum)
  for _ in 1 2; do
    kill_container sidecar
    start_sidecar 'took the mount over\|msg=mounted'
    broker_writes
    in_sidecar evict --all "$dir" || fail "the new container cannot evict"
    [ "$(cat "$dir"/cold-0/*.log | cksum)" = "$segments" ] || fail "the segments have changed"
  done

  kill -KILL "$(pgrep --parent "$sidecar")"
  await "another daemon serves" logged sidecar "took the mount over" 2
  in_sidecar status "$dir" || fail "the next daemon has no control socket"

  kill_container release
  start_release
  await "the new release container has the descriptors" logged release "keeping the descriptors"
  kill_container sidecar
  start_sidecar "took the mount over"
  end_pod
  ;;
timeout)
  kill_container sidecar
  await "the release container waits for a takeover" logged release "has died"
  python3 -c '
import hashlib, os, socket, sys
os.setuid(65534)
s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
s.connect("\0tierfs-standby-" + hashlib.sha256(b"pod\0" + sys.argv[1].encode()).hexdigest())
assert s.recv(4096) == b""
' "$dir" || fail "another user has received a message"
  ! wait "$broker" || fail "the broker has no error"
  logged release "no daemon has taken the mount over" || fail "the mount has ended for another reason"
  start_sidecar msg=mounted
  start_broker
  end_pod
  ;;
end)
  kill_container sidecar
  await "the release container waits for a takeover" logged release "has died"
  began=$SECONDS
  kill -TERM "$release"
  wait "$release" || fail "the release container has failed"
  [ $((SECONDS - began)) -lt 20 ] || fail "the pod has waited for the takeover's timeout"
  await "the broker has exited" gone broker
  ! mounted || fail "the dead mount remains"
  ;;
esac
echo passed
