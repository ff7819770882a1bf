//go:build system

package upload

import (
	"bytes"
	"context"
	"os"
	"path"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/upload/evict"
)

// While a rehydration waits for the store, the broker appends, rolls, and reads every segment,
// including those that are being rehydrated.
func TestRehydrateWhileBrokerRuns(t *testing.T) {
	for _, off := range []bool{false, true} {
		bubble(t, func(w *world) {
			dir, err := unix.Open(w.t.TempDir(), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			w.do(err)
			defer unix.Close(dir)
			cache, err := chunkcache.New(chunkcache.Options{Dir: dir, Store: w.store, ChunkSize: 1 << 20, Size: 8 << 20, SizePercent: 100, Memory: 1 << 20})
			w.do(err)
			defer cache.Close()
			w.tier.Cache = cache
			w.evicted("a-0")

			waiting, respond := context.WithCancel(w.t.Context())
			defer respond()
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "get" && path.Ext(key) == bucket.LogSuffix {
					<-waiting.Done()
				}
				return nil
			})
			ended := make(chan error, 1)
			go func() {
				_, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Topics: only("a"), Off: off})
				ended <- err
			}()
			synctest.Wait()
			w.store.SetHook(nil) // later requests are answered
			w.seal("a-0", 3*perSegment)
			w.readSealed("a-0", 4)
			if len(ended) > 0 {
				w.t.Fatalf("the rehydration has not waited: %v", <-ended)
			}
			respond()
			w.do(<-ended)
			if remote := w.readSealed("a-0", 4); remote > 0 {
				w.t.Errorf("off %v: %d segments are still remote", off, remote)
			}
		})
	}
}

// readSealed compares the first segments of a partition with what was written, and returns how many
// of them came from the store.
func (w *world) readSealed(partition string, segments uint64) (remote int) {
	w.t.Helper()
	for i := range segments {
		want, _, _ := segmenttest.Kafka(i*perSegment, 2, perSegment/2, 1000)
		e, err := w.v.Namespace.Lookup(w.dir(partition), backing.SegmentName(i*perSegment))
		w.do(err)
		got, src := make([]byte, len(want)), e.File.ReadLocation()
		if src.Local() {
			got, err = os.ReadFile(path.Join(w.path, logName(partition, i*perSegment)))
		} else {
			remote++
			_, err = src.ReadAt(w.t.Context(), got, 0)
		}
		src.Release()
		e.File.Release()
		if !bytes.Equal(got, want) {
			w.t.Errorf("segment %d has other bytes: %v", i, err)
		}
	}
	return remote
}
