//go:build system

package linux

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Root has formatted a log directory, and the broker reads the file through an ACL.
func TestACLs(t *testing.T) {
	user := Owner{UID: 1001, GID: 1002}
	asWriter := Owner{UID: 7, GID: 7, Also: user.MayReadOpen}
	for acl, want := range map[string]error{
		"u:1001:rw":         nil,
		"g:1002:r":          nil,
		"u:5:r,u:1001:r":    nil,
		"u:1002:r,g:1001:r": ErrPrivate,
		"u:1001:w,u:5:r":    ErrPrivate,
		"u:1001:r,m::w":     ErrPrivate,
		"u:1001:-,g:1002:r": ErrPrivate,
	} {
		dir, _ := logDirectory(t)
		path := fmt.Sprintf("/proc/%d/fd/%d/sub/file", os.Getpid(), dir)
		out, err := exec.Command("setfacl", "--set", "u::rw,g::-,o::-,"+acl, path).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}

		for _, o := range []Owner{user, asWriter} {
			_, err := o.ReadFile(dir, "sub/file", 5)
			if !errors.Is(err, want) {
				t.Errorf("%s, in a directory of user %d: got %v, want %v", acl, o.UID, err, want)
			}
		}
	}
}
