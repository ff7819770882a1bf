#!/bin/sh
# After an installation or an upgrade. dpkg calls it with "configure" and the version before, if there was one; rpm with the
# number of installed versions. It never fails: a mount that cannot be taken over goes on with the version that it has.
set -eu

upgraded=no
case "${1:-}" in
configure) [ -z "${2:-}" ] || upgraded=yes ;;
[2-9]*) upgraded=yes ;;
esac

# The settings are no file of the package: an upgrade would stop at the question whose version is to stay. They may get secrets.
settings=/etc/tierfs/tierfs.toml
[ -e "$settings" ] || (umask 077 && cp /usr/share/tierfs/tierfs.toml "$settings") || echo "tierfs: $settings could not be created" >&2

if [ -d /run/systemd/system ]; then
  /usr/lib/systemd/systemd-sysctl 60-tierfs.conf || echo "tierfs: vm.compact_unevictable_allowed could not be set; \`tierfs doctor\` says what it is for" >&2
fi

# The takeover comes before the units change. If a unit loses its file descriptor store below, the
# new daemon notices that and starts a supervisor.
if [ "$upgraded" = yes ]; then
  # The new program takes the running mounts over. Their brokers see a pause of less than a second.
  /usr/bin/tierfs upgrade --all ||
    echo "tierfs: the mounts that are named above continue with the previous version; fix the cause, and run: tierfs upgrade MOUNTPOINT" >&2
fi

# systemd-257.conf explains why it needs that version. Earlier packages enabled it from version 254
# on, as systemd-254.conf.
dropins=/usr/lib/systemd/system/tierfs@.service.d
example=/usr/share/tierfs/systemd/tierfs@.service.d/systemd-257.conf
release=$(systemctl --version 2>/dev/null) || true
release=${release#systemd }
release=${release%%[!0-9]*}
if [ "${release:-0}" -ge 257 ] && [ -e "$example" ]; then
  mkdir -p "$dropins"
  ln -sf "$example" "$dropins/systemd-257.conf"
else
  rm -f "$dropins/systemd-257.conf"
  for copy in /etc/systemd/system/tierfs@*.service.d/systemd-25[47].conf; do
    [ ! -e "$copy" ] || echo "tierfs: $copy needs systemd 257 or later; remove it, and run: systemctl daemon-reload" >&2
  done
fi
rm -f "$dropins/systemd-254.conf"

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || echo "tierfs: systemctl daemon-reload failed; run it before you start or stop a mount" >&2
fi
exit 0
