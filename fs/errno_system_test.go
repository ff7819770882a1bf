//go:build system

package fs

import (
	"context"
	"io"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ENOENT during a write becomes EIO, because the written file exists.
func TestChangeStatus(t *testing.T) {
	f := unmounted(t)
	missing := &os.PathError{Op: "open", Path: "intent", Err: unix.ENOENT}
	for err, want := range map[error]unix.Errno{
		nil: 0, unix.ENOENT: unix.EIO, fs.ErrNotExist: unix.EIO, error(missing): unix.EIO,
		unix.ENOSPC: unix.ENOSPC, unix.EINVAL: unix.EINVAL, context.Canceled: unix.EINTR,
	} {
		if got := f.changeStatus("write", nil, err); unix.Errno(got) != want {
			t.Errorf("%v: got %v, want %v", err, got, want)
		}
	}
}

// Every error of the store is EIO for a reader.
func TestColdStatus(t *testing.T) {
	f := unmounted(t)
	for _, err := range []error{unix.ENOENT, unix.ENOSPC, io.EOF, objstore.ErrAuth, coldread.ErrUnavailable} {
		if got := f.coldStatus(coldRead{}, err); unix.Errno(got) != unix.EIO {
			t.Errorf("%v: got %v", err, got)
		}
	}
	if got := f.coldStatus(coldRead{}, context.Canceled); unix.Errno(got) != unix.EINTR {
		t.Errorf("caller killed: got %v", got)
	}
	failures := f.readFailures.all.Reads
	got := f.coldStatus(coldRead{}, coldread.ErrSendDeferred)
	if unix.Errno(got) != unix.EIO || f.readFailures.all.Reads != failures {
		t.Errorf("a deferred send: got %v, and %d more failures", got, f.readFailures.all.Reads-failures)
	}
}
