//go:build ci

package fs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
)

// An open succeeds while its name is replaced repeatedly and the mount is taken over. A replaced
// inode that was not open is freed when its daemon dies, so the next daemon returns ESTALE, and the
// kernel looks the name up again. The kernel does that only once per call, so the test lets no call
// span two takeovers.
func TestOpenOfReplacedAtTakeOver(t *testing.T) {
	m := mountTest(t, withTakeover)
	path, target := m.path("file"), filepath.Join(t.TempDir(), "target")
	check(t, errors.Join(os.WriteFile(path, []byte("data"), 0o644), os.WriteFile(target, []byte("data"), 0o644)))
	ctx, stop := context.WithCancel(t.Context())
	var replacing errgroup.Group
	replacing.Go(func() (err error) {
		for next := path + ".next"; ctx.Err() == nil && err == nil; {
			err = errors.Join(os.Symlink(target, next), os.Rename(next, path), os.WriteFile(next, []byte("data"), 0o644), os.Rename(next, path))
		}
		return err
	})
	defer func() {
		stop()
		check(t, replacing.Wait())
	}()
	for round := 0; round < 200 && !t.Failed(); round++ {
		var over atomic.Bool
		var reading sync.WaitGroup
		for range 8 {
			reading.Go(func() {
				for !over.Load() && !t.Failed() {
					if got, err := os.ReadFile(path); string(got) != "data" || err != nil {
						t.Errorf("got %q, %v", got, err)
					}
				}
			})
		}
		m.takeOver()
		over.Store(true)
		reading.Wait()
	}
}
