//go:build system

package evict

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/loop"
)

// The note of a lost upload does not keep a removed partition in memory.
func TestLossEndsWithPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		openDir := func(path string) int {
			fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			must(err)
			t.Cleanup(func() { _ = unix.Close(fd) })
			return fd
		}

		root := t.TempDir()
		dir := filepath.Join(root, "a-0")
		records, _, _ := segmenttest.Kafka(0, 2, 5, 1000)
		segments := map[string][]byte{"00000000000000000000.log": records, "00000000000000000010.log": nil}
		must(os.WriteFile(filepath.Join(root, "meta.properties"), []byte("node.id=1\n"), 0o644))
		must(os.Mkdir(dir, 0o755))
		for name, content := range segments {
			must(os.WriteFile(filepath.Join(dir, name), content, 0o644))
		}
		v, err := volume.Open(t.Context(), volume.Options{
			Root: openDir(root), Store: bucket.Plain(sim.New(sim.Options{})), Prefix: "p", DeleteGrace: time.Hour, Log: bugtest.Fatal(nil),
		})
		must(err)
		defer v.Close()

		log := slog.New(slog.DiscardHandler)
		e := New(loop.Env{Volume: v, Gate: loop.NewGate(v, time.Second, log), Log: log}, Retention{
			For:          func(string) Rule { return Rule{Tiered: true, Age: time.Duration(Unlimited), Size: Unlimited} },
			ForPartition: func(_ *volume.Partition, r Rule) (Rule, bool) { return r, true },
			Risk:         func(string) layout.Reason { return "" },
		}, nil, nil)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { e.Run(ctx) })
		time.Sleep(time.Minute)
		p := v.Table.Partitions()[0]
		e.losses.add(p, p.Segments()[0].File)

		d := volume.Dir{FD: openDir(dir)}
		d.Handle, err = linux.HandleAt(d.FD, "")
		must(err)
		for name := range segments {
			must(v.Namespace.Rename(d, name, d, name+".deleted", 0))
			must(v.Namespace.Unlink(d, name+".deleted"))
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := len(e.losses.of); n > 0 {
			t.Errorf("%d partitions have a loss", n)
		}
	})
}
