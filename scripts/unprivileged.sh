#!/usr/bin/env bash
# unprivileged.sh COMMAND...: runs a command as root, but the test binaries of its `go test` as the
# user nobody. Root still compiles, so the build cache is reused.
#
# The tests have no programs in PATH, and run in a copy of the tree without build/ and the git
# history. The user nobody therefore needs access only to TMPDIR, not to the checkout or to Go.
set -euo pipefail

nobody=65534

# run_test WORK BINARY ARGUMENT... is called by `go test`, in the package's directory.
run_test() {
  local work=$1 binary=$2 package home
  shift 2
  package=$(realpath --relative-to="$work/checkout" .)

  # These tests run the go command, which needs root's caches.
  # shellcheck source=scripts/test-common.sh
  source "$work/checkout/scripts/test-common.sh"
  if [[ /$package =~ $in_lint ]]; then exec "$binary" "$@"; fi

  home=$(mktemp -d "$work/XXXX") # short, because the paths of sockets are limited
  install -m 755 "$binary" "$home"
  chown "$nobody:$nobody" "$home"
  cd "$work/tree/$package"

  # The shell remains as the parent. Some tests inspect their parent, so it must have the same user.
  setpriv --reuid "$nobody" --regid "$nobody" --clear-groups \
    /usr/bin/env -i PATH=/nonexistent HOME="$home" TMPDIR="$home" RAPID_SEED="$RAPID_SEED" GOGC="${GOGC-}" \
    /bin/sh -c '"$@" || exit' sh "$home/${binary##*/}" "$@"
  rm -rf "$home"
}

if [ "${1-}" = --test ]; then
  run_test "${@:2}"
  exit
fi

cd "$(dirname "$0")/.."
work=$(mktemp -d -t XXXX)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

ln -s "$PWD" "$work/checkout"
mkdir "$work/tree"
tar -c --exclude=./{.git,bin,build} . | tar -x -C "$work/tree"
chown -R "$nobody:$nobody" "$work/tree"

GOFLAGS="${GOFLAGS-} -count=1 '-exec=$work/checkout/scripts/unprivileged.sh --test $work'" "$@"
