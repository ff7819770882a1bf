package loopdisk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const failingSize = 64 << 20

// The state of a [Failing] disk is the offset of its bad sector, or one of these.
const (
	intact = -1
	dead   = -2
)

// Failing is a disk that can fail. Its ext4 has no journal, so that it keeps working after the disk
// recovers.
type Failing struct{ *Disk }

// StartFailing creates an intact disk in the empty directory dir. cmd must call [ServeFailing] with that
// directory. The caller must close the disk.
func StartFailing(ctx context.Context, cmd *exec.Cmd, dir string) (Failing, error) {
	view, point := filepath.Join(dir, "view"), filepath.Join(dir, "disk")
	err := errors.Join(os.Mkdir(view, 0o700), os.Mkdir(point, 0o755),
		Format(ctx, filepath.Join(dir, imageFile), failingSize, "-O", "^has_journal"))
	if err != nil {
		return Failing{}, err
	}

	disk, err := Start(ctx, cmd, view, point, "errors=continue")
	return Failing{disk}, err
}

// Fail makes every request fail.
func (f Failing) Fail(ctx context.Context) error { return f.set(ctx, dead) }

// Recover ends a failure.
func (f Failing) Recover(ctx context.Context) error { return f.set(ctx, intact) }

// BreakSector makes the sector at a byte offset unreadable. A write remaps it, as on a real disk.
func (f Failing) BreakSector(ctx context.Context, offset int64) error { return f.set(ctx, offset) }

func (f Failing) set(ctx context.Context, state int64) error {
	return errors.Join(f.Send("%d", state), f.Expect(ctx, "done"))
}

// ServeFailing is the main function of the process that [StartFailing] starts.
func ServeFailing(dir string) error {
	image, err := os.OpenFile(filepath.Join(dir, imageFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()

	var state atomic.Int64
	state.Store(intact)
	go func() { // ends with the process
		for next := int64(0); ; {
			if _, err := fmt.Scan(&next); err != nil {
				return
			}
			state.Store(next)
			fmt.Println("done")
		}
	}()

	hook := func(r Request, work func() error) error {
		now := state.Load()
		hasBadSector := r.Offset <= now && now < r.Offset+r.Length
		switch {
		case now == dead, hasBadSector && r.Kind == Read:
			return unix.EIO
		case hasBadSector:
			state.CompareAndSwap(now, intact)
		}
		return work()
	}
	return Serve(image, filepath.Join(dir, "view"), hook, func() { fmt.Println("ready") })
}
