//go:build system

package fs

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// aclSteps are scripts, each with the user and group that run it. They must print the same output
// in a native directory and in a mount. The broker is user 1234 of group 2345, and user 1235 is
// another member of that group.
var aclSteps = []struct {
	what     string
	uid, gid uint32
	script   string
}{
	{"the broker has its right by an ACL alone, which denies it to the owning group", 0, 0, `mkdir data; echo x >data/log
		chgrp 2345 data/log; chmod 640 data/log; setfacl -m u:1234:rw,g::- data/log; getfacl -cn data/log; stat -c %A data/log`},
	{"broker", 1234, 1, `cat data/log; echo y >>data/log; echo $?`},
	{"another user", 1235, 2345, `cat data/log; echo $?`},
	{"chmod changes the mask", 0, 0, `chmod 600 data/log; getfacl -cn data/log`},
	{"masked broker", 1234, 1, `cat data/log; echo $?`},
	{"chmod back", 0, 0, `chmod 660 data/log; getfacl -cn data/log; stat -c %A data/log`},
	{"unmasked broker", 1234, 1, `cat data/log`},
	{"a default ACL is inherited, whatever the umask", 0, 0, `umask 077; setfacl -m u:1234:rwx,d:u:1234:rwx,d:g:2345:rx data
		mkdir data/sub; echo z >data/sub/file; mkfifo data/sub/pipe; getfacl -cn data data/* data/sub/*; stat -c '%A %n' data/sub data/sub/*`},
	{"inherited by the broker's own", 1234, 1, `umask 027; mkdir data/sub/own; touch data/sub/own/file; getfacl -cn data/sub/own data/sub/own/file; stat -c '%A %u %g' data/sub/own/file`},
	{"a default ACL that says no more than a mode", 0, 0, `mkdir plain; setfacl -m d:u::rwx,d:g::rwx,d:o::- plain; umask 077; touch plain/f; mkdir plain/d; stat -c %A plain/*; getfacl -cn plain plain/*`},
	{"without one the umask counts", 0, 0, `umask 027; mkdir bare; touch bare/f; mkdir bare/d; mkfifo bare/p; stat -c %A bare/*`},
	{"removed", 0, 0, `setfacl -b data/log; getfacl -cn data/log; stat -c %A data/log; setfacl -k data; getfacl -cn data`},
	{"set-group-id goes with an ACL set by a user outside the group", 0, 0, `touch s; chown 1235:2345 s; chmod 2775 s; stat -c %A s`},
	{"its owner", 1235, 1, `setfacl -m u:1234:r s; stat -c %A s; getfacl -cn s`},
	{"the root", 0, 0, `chgrp 2345 .; chmod 750 .; setfacl -m u:1234:rwx,g::- .; getfacl -cn .; stat -c %A .`},
	{"broker in the root", 1234, 1, `touch mine; echo $?; ls`},
	{"another user in the root", 1235, 2345, `ls; echo $?`},
	{"chmod of the root", 0, 0, `chmod 700 .; getfacl -cn .`},
	{"masked broker in the root", 1234, 1, `ls; echo $?`},
	{"default ACL of the root", 0, 0, `chmod 770 .; setfacl -m d:u:1234:rw .; umask 077; touch new; getfacl -cn . new`},
	{"the root without", 0, 0, `setfacl -b .; getfacl -cn .; stat -c %A .; touch last; stat -c %A last`},
}

// runIn runs a script in a directory as another user. The process enters the directory as root.
func runIn(t *testing.T, dir string, uid, gid uint32, script string) string {
	t.Helper()
	cmd := command("/bin/sh", "-c", `cd "$0" && exec setpriv --reuid `+fmt.Sprint(uid)+` --regid `+fmt.Sprint(gid)+` --clear-groups /bin/sh -c "$1" 2>&1`, dir, script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, _ := cmd.CombinedOutput()
	return strings.ReplaceAll(string(out), dir, ".")
}

func xattrNames(t *testing.T, path string) []string {
	t.Helper()
	list := make([]byte, 1000)
	n, err := unix.Listxattr(path, list)
	check(t, err)
	names := strings.Split(string(list[:n]), "\x00")
	slices.Sort(names)
	return names
}

// A mount that did not negotiate ACLs has none after a takeover either, because the kernel would
// not enforce them, and applies umasks itself.
func TestWithoutACLs(t *testing.T) {
	m := mountTest(t, withTakeover, func(c *mountConfig) { c.fs.noACLs = true })
	before := m.sh(`umask 027; touch one; setfacl -m u:1234:r one 2>&1 || getfacl -cn one; stat -c %A one`)
	if !strings.Contains(before, "not supported") || !strings.Contains(before, "-rw-r-----") {
		t.Errorf("at first: %s", before)
	}
	check(t, unix.Setxattr(m.backing("one"), "user.kept", nil, 0))
	disktest.Run(t, "setfacl", "-m", "u:1234:r", m.backing("one"))
	m.cfg.fs.noACLs = false
	m.takeOver()
	after := m.sh(`rm -f two; umask 027; touch two; setfacl -m u:1234:r two 2>&1 || getfacl -cn two; stat -c %A two`)
	if after != strings.ReplaceAll(before, "one", "two") {
		t.Errorf("after the takeover: %s", after)
	}
	if got := xattrNames(t, m.path("one")); !slices.Equal(got, []string{"", "user.kept"}) {
		t.Errorf("extended attributes %q", got)
	}
}
