//go:build system

package deleted

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

// While the store lacks the final manifest, the older manifests and the tail index must still
// describe the replica. A mount that ends at any moment then leaves it recoverable.
func TestFinalManifestIsStoredFirst(t *testing.T) {
	for name, remove := range map[string]func(*broker){
		"directory": func(b *broker) { b.rmDir(partition) },
		"segments":  func(b *broker) { b.rmSegments(0, 40) },
		"restarted": func(b *broker) { b.rmDir(partition); b.remount() },
		"unmounted": func(b *broker) { b.rmUnmounted(partition); b.mount() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				b := w.keeping("a", 1, withTails)
				b.produce(45)
				w.after(settle)
				w.store.SetHook(func(_ context.Context, op, key string) error {
					if op == "put" && strings.Contains(key, "/deleted-") {
						return objstore.ErrTransient
					}
					return nil
				})

				remove(b)
				w.after(settle)
				b.unmount()

				w.store.SetHook(nil)
				w.wantLogs("0-45", "0-45")
				active, err := os.ReadFile(filepath.Join(b.replacement().Dir, partition, backing.SegmentName(40)))
				if err != nil || !slices.Equal(active, batch(40)) {
					t.Errorf("the restored tail has %d bytes, with the error %v", len(active), err)
				}
			})
		})
	}
}

// The daemon dies after each of its writes to the store, and the directory is not mounted again.
func TestKilledAfterRemoval(t *testing.T) {
	for writes := range int64(6) {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				w.refuseSegments()
				b := w.keeping("a", 1, withTails)
				var sent atomic.Int64
				w.store.SetHook(func(_ context.Context, op, key string) error {
					isWrite := op == "put" || op == "delete"
					if strings.HasSuffix(key, ".log") || (isWrite && sent.Add(1) > writes) {
						return objstore.ErrTransient
					}
					return nil
				})

				b.rm(b.files(".")...)
				b.rmDir(partition)
				b.manifests.Sync(t.Context())
				w.after(settle)
				b.kill()

				w.store.SetHook(nil)
				_, err := restore.Run(t.Context(), restore.Options{
					Root: b.Root, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Volume: b.name, Explicit: true, Older: true, TakeOver: true,
				})
				w.must(err)
				log, err := os.ReadFile(filepath.Join(b.Dir, partition, backing.SegmentName(0)))
				if want := 40 / perBatch * len(batch(0)); err != nil || len(log) != want {
					t.Errorf("the restored log has %d of %d bytes, with the error %v", len(log), want, err)
				}
			})
		})
	}
}
