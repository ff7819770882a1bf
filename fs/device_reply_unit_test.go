package fs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A direct READ cannot be repeated, so it is not answered from memory that is not locked.
func TestDirectReadsNeedLockedLoans(t *testing.T) {
	for _, locked := range []bool{false, true} {
		l := &loans{locked: locked}
		buffered := l.accepts(&fuse.ReadIn{Size: maxRequest})
		direct := l.accepts(&fuse.ReadIn{Size: maxRequest, Flags: unix.O_DIRECT})
		if !buffered || direct != locked {
			t.Errorf("locked: %v, buffered: %v, direct: %v", locked, buffered, direct)
		}
	}
}
