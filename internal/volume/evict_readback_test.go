package volume

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/status"
)

func (w *world) requireReadBack() {
	w.v.StoreCheck.SetReadBack(ReadBack{
		Required: func() bool { return true },
		Open:     func() (*bucket.Bucket, func() error) { return bucket.Plain(w.store), func() error { return nil } },
	})
}

// flipLastRecord returns a segment whose last batch fails its checksum.
func flipLastRecord(log []byte) []byte {
	log = slices.Clone(log)
	log[len(log)-9] ^= 1
	return log
}

// A segment whose object is damaged is uploaded again, and evicted once the new object is read back.
func TestReadBackReplacesDamagedObject(t *testing.T) {
	for title, create := range map[string]func(*testing.T) *world{
		"private": func(t *testing.T) *world { return newWorld(t, 3) },
		"shared":  func(t *testing.T) *world { return replicas(t, 1, 3)[0] },
	} {
		runInBubble(t, title, func(t *testing.T) {
			w := create(t)
			uploaded(w)
			w.requireReadBack()
			w.store.Corrupt(w.logObjects()[0], flipBit)

			w.wantRefused(w.evict("t-0", 0), status.ReasonLost)
			w.wantState("t-0", 0, Local)
			w.remote(0)
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
		})
	}
}

// No path gives up the local data of an object that the store lists, but does not return.
func TestReadBackOfUnreadableObject(t *testing.T) {
	for title, prepare := range map[string]func(*world){
		"uploaded": uploaded,
		"interrupted": func(w *world) {
			evicting(w)
			w.segment("t-0", 0).File.ensureTransfer().evicting = false // as if the eviction had failed
		},
		"corrupt file": func(w *world) {
			uploaded(w)
			w.close()
			w.write("t-0/"+name(0), flipLastRecord(w.logs[0]))
			w.open()
		},
	} {
		runInBubble(t, title, func(t *testing.T) {
			w := newWorld(t, 3)
			claimed(w)
			prepare(w)
			w.requireReadBack()
			key, denied := w.logObjects()[0], errors.New("denied")
			w.store.SetHook(func(_ context.Context, op, k string) error {
				if op == "get" && k == key {
					return denied
				}
				return nil
			})

			_ = w.evict("t-0", 0) // this one only undoes an interrupted eviction
			err := w.v.Transfers.EvictOnRequest(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
			if !errors.Is(err, denied) {
				t.Errorf("got %v", err)
			}
			w.wantState("t-0", 0, Uploaded)

			w.store.SetHook(nil)
			w.do(w.evict("t-0", 0))
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
		})
	}
}

// If the file is damaged too, neither side replaces the other.
func TestReadBackKeepsBothDamagedCopies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		uploaded(w)
		w.requireReadBack()
		objects := w.logObjects()
		w.store.Corrupt(objects[0], flipLastRecord)
		w.write("t-0/"+name(0), flipLastRecord(w.logs[0]))

		for range 2 { // the first attempt finds the damage, and the second one is a repair
			if err := w.evict("t-0", 0); err == nil {
				t.Fatal("the segment was evicted")
			}
			w.wantState("t-0", 0, Uploaded)
		}
		w.collectAll()
		if got := w.logObjects(); !slices.Equal(got, objects) {
			t.Errorf("the store has %v, want %v", got, objects)
		}
	})
}
