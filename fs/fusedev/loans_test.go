package fusedev

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A direct READ cannot be repeated, so it is not answered from memory that is not locked.
func TestDirectReadsNeedLockedLoans(t *testing.T) {
	for _, locked := range []bool{false, true} {
		l := &Loans{locked: locked}
		buffered := l.Accepts(&fuse.ReadIn{Size: MaxRequest})
		direct := l.Accepts(&fuse.ReadIn{Size: MaxRequest, Flags: unix.O_DIRECT})
		if !buffered || direct != locked {
			t.Errorf("locked: %v, buffered: %v, direct: %v", locked, buffered, direct)
		}
	}
}
