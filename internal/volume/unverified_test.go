package volume

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// damages lists changes that make a segment fail verification.
var damages = map[string]func(log []byte) []byte{
	"a flipped bit":    func(log []byte) []byte { log[len(log)/2] ^= 1; return log },
	"torn":             func(log []byte) []byte { return log[:len(log)-1] },
	"an unknown magic": func(log []byte) []byte { log[16] = 3; return log },
	"zeros":            func(log []byte) []byte { return make([]byte, len(log)) },
	"one byte":         func([]byte) []byte { return []byte{7} },
	"several blocks":   func([]byte) []byte { return segmenttest.Payload(1, 300_000) },
}

// unverifiedWorld returns a world with a chunk cache, whose first segment fails verification.
func unverifiedWorld(t *testing.T, change func([]byte) []byte) *world {
	t.Helper()
	w := newWorld(t, 4)
	w.logs[0] = change(bytes.Clone(w.logs[0]))
	w.write("t-0/"+name(0), w.logs[0])
	cached(w, t.TempDir(), nil)
	return w
}

// coldBytes reads a whole remote segment through the cache, in unaligned pieces.
func coldBytes(t *testing.T, f *File) ([]byte, error) {
	t.Helper()
	src := f.ReadLocation()
	defer src.Release()
	if src.Local() {
		t.Fatal("it is local")
	}
	b := make([]byte, src.Size())
	for at := 0; at < len(b); at += 70_001 {
		if _, err := src.ReadAt(t.Context(), b[at:min(at+70_001, len(b))], int64(at)); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// A segment that fails verification is uploaded unchanged, and does not block later segments. It is
// read back exactly, is rehydrated for a write, and leaves nothing in the store after its deletion.
func TestUnverifiedSegments(t *testing.T) {
	for what, change := range damages {
		runInBubble(t, what, func(t *testing.T) {
			w := unverifiedWorld(t, change)
			for _, start := range w.starts[:3] {
				w.remote(start)
			}
			s := w.segment("t-0", 0)
			if s.Anomaly() != status.ReasonUnverified || s.Record.End != s.Next-1 || w.segment("t-0", w.starts[1]).Anomaly() != "" {
				t.Fatalf("%+v", s)
			}
			for range 2 {
				if b, err := coldBytes(t, s.File); err != nil || !bytes.Equal(b, w.logs[0]) {
					t.Fatalf("%d bytes, %v", len(b), err)
				}
				w.reopen() // as after a takeover or a remount
				s = w.segment("t-0", 0)
			}
			w.do(w.mutate(w.dir("t-0"), name(0), Mutation{Kind: Write}, overwrite(0, w.logs[0][:1])))
			w.wantObjectKept(w.logs[0], w.logs[0])
			w.do(unlink(w))
			indexGone(w)
			w.collectAll()
			if left := w.logObjects(); len(left) != 2 {
				t.Errorf("%v", left)
			}
			// two segments with their sidecar objects, the owner object and the heartbeat
			if keys := w.store.Keys(); len(keys) != 2*2+2 {
				t.Errorf("the store has %v", keys)
			}
		})
	}
}

// An unverified segment never serves a wrong byte, and is not served without its block checksums.
func TestUnverifiedSegmentDamagedInTheStore(t *testing.T) {
	bubble(t, testUnverifiedSegmentDamagedInTheStore)
}

func testUnverifiedSegmentDamagedInTheStore(t *testing.T) {
	w := unverifiedWorld(t, damages["several blocks"])
	w.remote(0)
	f := w.segment("t-0", 0).File
	for _, key := range w.store.Keys() {
		if !strings.Contains(key, segment.FormatBaseOffset(0)) {
			continue
		}
		flip := func(b []byte) []byte { b = bytes.Clone(b); b[len(b)/2] ^= 1; return b }
		w.store.Corrupt(key, flip)
		// Damaged block checksums are rebuilt from the segment.
		if _, err := coldBytes(t, f); errors.Is(err, objstore.ErrBadObject) != strings.HasSuffix(key, ".log") {
			t.Errorf("%s: %v", key, err)
		}
		w.store.Corrupt(key, flip)
		f.ensureUse().read.Cold.Forget()
		if b, err := coldBytes(t, f); err != nil || !bytes.Equal(b, w.logs[0]) {
			t.Errorf("%s is whole again: %v", key, err)
		}
		w.v.reader.Uncache(w.segment("t-0", 0).Record) // the next one is fetched, too
	}
}

// A segment that fails verification is not uploaded while log recovery may still truncate it, and
// is not read again during that time.
func TestUnverifiedSegmentWaitsForTheCheckpoints(t *testing.T) {
	bubble(t, testUnverifiedSegmentWaitsForTheCheckpoints)
}

func testUnverifiedSegmentWaitsForTheCheckpoints(t *testing.T) {
	w := unverifiedWorld(t, damages["torn"])
	w.write("recovery-point-offset-checkpoint", []byte("0\n1\nt 0 0\n"))
	w.wantRefused(w.upload("t-0", 0), layout.RecoveryPoint)
	fsyncs := 0
	w.step = func(s string) {
		if s == "upload:fsync" {
			fsyncs++
		}
	}
	w.wantRefused(w.upload("t-0", 0), layout.RecoveryPoint)
	if fsyncs != 0 || len(w.store.Keys()) != 0 {
		t.Errorf("%d checks of it, objects %v", fsyncs, w.store.Keys())
	}
	w.write("recovery-point-offset-checkpoint", []byte("0\n1\nt 0 1000000\n"))
	w.do(w.upload("t-0", 0))
}

// An empty segment needs no object and does not block later segments, until data is written to it.
func TestEmptySegment(t *testing.T) { bubble(t, testEmptySegment) }

func testEmptySegment(t *testing.T) {
	w := newWorld(t, 4)
	w.withoutIndexes()
	w.write("t-0/"+name(w.starts[1]), nil)
	w.reopen()
	w.remote(0)
	w.wantRefused(w.upload("t-0", w.starts[1]), status.ReasonEmpty)
	w.remote(w.starts[2])
	p := w.partition("t-0")
	if s := w.segment("t-0", w.starts[1]); !s.Empty || !s.CountsAsUploaded() || len(p.NotUploaded()) != 1 || len(p.NotRemote()) != 1 {
		t.Errorf("%+v, %d not uploaded, %d not remote", s, len(p.NotUploaded()), len(p.NotRemote()))
	}
	w.do(w.mutate(w.dir("t-0"), name(w.starts[1]), Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[1]])))
	if s := w.segment("t-0", w.starts[1]); s.Empty || s.CountsAsUploaded() || len(p.NotUploaded()) != 3 || len(p.NotRemote()) != 3 {
		t.Errorf("with bytes: %+v, %d not uploaded, %d not remote", s, len(p.NotUploaded()), len(p.NotRemote()))
	}
	w.remote(w.starts[1])
	if len(p.NotUploaded()) != 1 || len(p.NotRemote()) != 1 {
		t.Errorf("%d not uploaded, %d not remote", len(p.NotUploaded()), len(p.NotRemote()))
	}
}

// Segments in old message formats are verified, and are read back with the checksums of those
// formats.
func TestOldFormatSegment(t *testing.T) { bubble(t, testOldFormatSegment) }

func testOldFormatSegment(t *testing.T) {
	w := unverifiedWorld(t, func([]byte) []byte { log, _, _ := segmenttest.KafkaOld(0, 8, 5, 200); return log })
	w.remote(0)
	s := w.segment("t-0", 0)
	if s.Anomaly() != "" || s.Record.Flags != 0 || s.Record.End != w.starts[1]-1 || s.Record.MaxTimestamp == 0 {
		t.Errorf("%+v", s.Record)
	}
	if b, err := coldBytes(t, s.File); err != nil || !bytes.Equal(b, w.logs[0]) {
		t.Errorf("%v", err)
	}
}

// withoutIndexes removes the sidecar files.
func (w *world) withoutIndexes() {
	w.t.Helper()
	for _, start := range w.starts {
		w.do(os.Remove(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(start)+bucket.IndexSuffix)))
	}
}

// A segment without sidecar files gets a marker of version 1, and no sidecar object.
func TestPlainMarkers(t *testing.T) { bubble(t, testPlainMarkers) }

func testPlainMarkers(t *testing.T) {
	w := newWorld(t, 3)
	w.withoutIndexes()
	w.remote(0)
	if keys := w.store.Keys(); len(keys) != 1 {
		t.Errorf("the store has %v", keys)
	}
	b, err := os.ReadFile(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(0)+backing.RemoteSuffix))
	w.do(err)
	if len(b) != marker.Size || b[8] != 1 {
		t.Errorf("%x", b)
	}
}
