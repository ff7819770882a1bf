package restore

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// A name that cannot be inspected does not count as unused.
func TestAsideNameAfterAnError(t *testing.T) {
	b := &iggyRules{run: &run{}}
	b.Root = -1
	if name, err := b.asideName("0"); !errors.Is(err, unix.EBADF) {
		t.Errorf("got %q, %v", name, err)
	}
}
