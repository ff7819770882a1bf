package volume

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
)

// indexed is a remote segment whose index matters.
type indexed struct {
	*world
	file       *File
	log, index []byte
}

func newIndexed(t *testing.T) *indexed {
	w, _ := newColdWorld(t, nil)
	x := &indexed{world: w}
	w.mkdir("t-1")
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n2\nt 0 1000000\nt 1 1000000\n"))
	}
	next := uint64(0)
	x.log, x.index, next = segmenttest.Kafka(0, 300, 5, 200)
	w.write("t-1/"+name(0), x.log)
	x.writeLocalIndex(x.index)
	w.addSegment("t-1", &next)
	w.reopen()
	w.do(w.upload("t-1", 0))
	w.do(w.evict("t-1", 0))
	x.file = w.segment("t-1", 0).File
	return x
}

func (x *indexed) writeLocalIndex(index []byte) {
	x.write("t-1/"+segment.FormatBaseOffset(0)+".index", index)
}

// read reads in the middle, and returns how many GETs that took.
func (x *indexed) read() (int, error) {
	x.t.Helper()
	before := x.store.Count("get")
	b := make([]byte, 1000)
	off := int64(len(x.log) / 2)
	src := x.file.ReadLocation()
	defer src.Release()
	n, err := src.ReadAt(x.t.Context(), b, off)
	if err == nil && !bytes.Equal(b[:n], x.log[off:off+int64(n)]) {
		err = fmt.Errorf("wrong bytes")
	}
	return x.store.Count("get") - before, err
}

// shifted returns a well-formed index whose positions are not batch boundaries.
func shifted(index []byte) []byte {
	out := bytes.Clone(index)
	for i := 4; i < len(out); i += 8 {
		binary.BigEndian.PutUint32(out[i:], binary.BigEndian.Uint32(out[i:])+7)
	}
	return out
}

// Cold reads use the local index, and also succeed if it is wrong or missing. A damaged object is
// not retried forever.
func TestLocalIndexOfASegment(t *testing.T) {
	runInBubble(t, "is used", func(t *testing.T) {
		x := newIndexed(t)
		x.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
				t.Error("the index object is requested")
			}
			return nil
		})
		if gets, err := x.read(); err != nil || gets == 0 {
			t.Errorf("%d GETs, %v", gets, err)
		}
	})
	runInBubble(t, "of another size", func(t *testing.T) {
		x := newIndexed(t)
		x.writeLocalIndex(shifted(x.index)[:len(x.index)-8])
		if _, err := x.read(); err != nil {
			t.Error(err)
		}
		if x.file.ensureUse().read.SuspectIndex.Load() != 0 {
			t.Error("it was used until the object looked bad")
		}
	})
	runInBubble(t, "with wrong positions", func(t *testing.T) {
		x := newIndexed(t)
		x.writeLocalIndex(shifted(x.index))
		for range 2 {
			if _, err := x.read(); err != nil {
				t.Fatal(err)
			}
		}
		if x.file.ensureUse().read.SuspectIndex.Load() == 0 {
			t.Error("it was never used")
		}
	})
	runInBubble(t, "that is gone", func(t *testing.T) {
		x := newIndexed(t)
		x.do(os.Remove(filepath.Join(x.path, "t-1", segment.FormatBaseOffset(0)+".index")))
		dir := t.TempDir()
		cached(x.world, dir, nil)
		x.file = x.segment("t-1", 0).File
		indexes := 0
		x.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
				indexes++
			}
			return nil
		})
		if _, err := x.read(); err != nil || indexes != 1 {
			t.Fatalf("%d GETs of the index object, %v", indexes, err)
		}
		synctest.Wait() // closing the cache discards the chunks that are not written yet
		logs, err := filepath.Glob(filepath.Join(dir, "chunks", "*"+bucket.LogSuffix))
		x.do(err)
		x.do(x.v.opt.Cache.Close())
		for _, chunks := range logs {
			x.do(os.RemoveAll(chunks))
		}
		cached(x.world, dir, nil)
		x.file = x.segment("t-1", 0).File
		if gets, err := x.read(); err != nil || gets == 0 || len(logs) != 1 || indexes != 1 {
			t.Errorf("after a restart without the chunks of %v: %d GETs, %d of the index object, %v", logs, gets, indexes, err)
		}
	})
	runInBubble(t, "of an object that is bad", func(t *testing.T) {
		x := newIndexed(t)
		for _, key := range x.store.Keys() {
			if strings.Contains(key, "/t-1/") && strings.HasSuffix(key, bucket.LogSuffix) {
				x.store.Corrupt(key, func(b []byte) []byte {
					for i := range b {
						b[i] ^= 1
					}
					return b
				})
			}
		}
		first, err := x.read()
		if err == nil {
			t.Fatal("bad bytes were served")
		}
		x.file.ensureUse().read.Cold.Forget()
		second, err := x.read()
		if err == nil || second >= first {
			t.Errorf("%d and %d GETs: it is tried again for ever, %v", first, second, err)
		}
	})
}
