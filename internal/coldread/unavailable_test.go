package coldread

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// TestUnavailableReportsCause checks that the error of a timed-out read includes the store's last error,
// for the log.
func TestUnavailableReportsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := sim.New(sim.Options{})
		store.SetHook(func(context.Context, string, string) error {
			return fmt.Errorf("%w: its disk is full", objstore.ErrTransient)
		})
		dir, err := unix.Open(t.TempDir(), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(dir)
		cache, err := chunkcache.New(chunkcache.Options{Store: objstore.WithRetry(store, objstore.RetryOptions{Base: time.Millisecond}), Dir: dir, Size: 1 << 30})
		if err != nil {
			t.Fatal(err)
		}
		defer cache.Close()
		p := newPolicy(t, layout.Generic, func(o *Options) {
			o.Cache, o.ShortTimeout, o.Timeout = cache, 50*time.Millisecond, 100*time.Millisecond
		})
		r := request(new(Segment))
		r.Object = chunkcache.Object{Key: "k", Size: 1000}
		if err := p.Read(t.Context(), r); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "its disk is full") {
			t.Error(err)
		}
	})
}
