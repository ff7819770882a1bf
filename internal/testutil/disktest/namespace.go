package disktest

import "strings"

// Alone is a line of shell that begins a script in a mount namespace of its own: it takes the copies of all tierfs mounts away
// there but that of keep ("" for none). Other tests could not unmount theirs while somebody has a copy.
func Alone(keep string) string {
	return `cat /proc/self/mountinfo | while read -r _ _ _ _ p rest; do case "$rest" in *" - fuse.tierfs "*) [ "$p" = "` + keep + `" ] || umount -l "$p";; esac; done; `
}

// Copied reports whether a message says that an unmount failed because a process has a copy of the mount. The process may be that of another test
// which has not run [Alone] to its end: try again.
func Copied(message string) bool { return strings.Contains(message, "in a mount namespace of its own") }
