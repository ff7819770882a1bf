package dirstore

import (
	"errors"
	"os"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"golang.org/x/sys/unix"
)

// Callers that arrive during an fsync share the next one and its result, but never that one.
func TestSharedSync(t *testing.T) {
	testSharedSync(t, nil)
	testSharedSync(t, unix.EIO)
}

func testSharedSync(t *testing.T, second error) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	const late = 5
	calls, results := 0, make(chan error, late)
	g := &syncGroup{}
	g.fsync = func(int) error {
		if calls++; calls > 1 {
			return second
		}
		for range late {
			go func() { results <- g.sync(int(dir.Fd())) }()
		}
		wait.Eventually(t, "the other callers", func() (all bool) {
			g.mu.Lock()
			defer g.mu.Unlock()
			for _, d := range g.dirs {
				all = d.users == 1+late
			}
			return all
		})
		return nil
	}
	if err := g.sync(int(dir.Fd())); err != nil {
		t.Error(err)
	}
	for range late {
		if err := <-results; !errors.Is(err, second) {
			t.Errorf("got %v, want %v", err, second)
		}
	}
	if calls != 2 || len(g.dirs) != 0 {
		t.Errorf("%d calls of fsync, %d directories left", calls, len(g.dirs))
	}
}
