//go:build system

package encoded

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/remote/remotetest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/marker"
)

const sealed = 4 // segments of each broker

// broker is a Kafka directory whose volume shares its objects and has a chunk cache.
type broker struct {
	*replicatest.Broker
	t     *testing.T
	store *bucket.Bucket
	logs  [][]byte // of the sealed segments
}

// newBroker returns a broker whose uploads get the encodings of cycle in turn.
func newBroker(t *testing.T, raw *sim.Store, name string, cycle ...uint32) *broker {
	return newBrokerOn(t, raw, name, bucket.Plain(raw).WithCompression(remotetest.Cycle(cycle...)))
}

// newBrokerOn returns a broker that uses bucket through store.
func newBrokerOn(t *testing.T, raw *sim.Store, name string, store *bucket.Bucket) *broker {
	b := &broker{Broker: replicatest.New(t, raw, name, sealed), t: t, store: store}
	b.Close()
	b.do(os.WriteFile(filepath.Join(b.Dir, "meta.properties"), []byte("node.id=1\n"), 0o644))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		b.do(os.WriteFile(filepath.Join(b.Dir, name), []byte("0\n1\nt 0 1000000\n"), 0o644))
	}
	for i := range sealed {
		log, err := os.ReadFile(b.path(i))
		b.do(err)
		b.logs = append(b.logs, log)
	}
	b.open()
	return b
}

// open opens the volume with an empty cache.
func (b *broker) open() {
	b.Close()
	dir, err := os.Open(b.t.TempDir())
	b.do(err)
	cache, err := chunkcache.New(chunkcache.Options{Dir: int(dir.Fd()), Store: b.store, ChunkSize: 1 << 20, Memory: 1 << 20})
	b.do(err)
	b.t.Cleanup(func() {
		b.Close()
		b.do(errors.Join(cache.Close(), dir.Close()))
	})
	b.OpenWith(volume.Options{
		Root: b.Root, Layout: layout.Kafka, Store: b.store, Cache: cache, Prefix: replicatest.Prefix, Name: filepath.Base(b.Dir),
		Share: membership.Sharing{Group: replicatest.Group, Prefix: replicatest.Prefix, Wait: 1}, FetchTimeout: time.Minute,
	})
	b.do(b.Owner.Check(b.t.Context()))
}

func (b *broker) do(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *broker) path(i int) string {
	return filepath.Join(b.Dir, replicatest.Partition, backing.SegmentName(uint64(i*replicatest.PerSegment)))
}

func (b *broker) segment(i int) (*volume.Partition, volume.Segment) {
	p, _ := b.Table.PartitionOf(replicatest.Partition)
	return p, p.Segments()[i]
}

func (b *broker) marker(i int) marker.Marker {
	_, s := b.segment(i)
	return s.Record
}

// tierOut uploads and evicts all sealed segments.
func (b *broker) tierOut() {
	b.t.Helper()
	b.Upload()
	for i := range sealed {
		p, s := b.segment(i)
		b.do(b.Transfers.Evict(b.t.Context(), p, s))
	}
}

// read reads an evicted segment through the cache, and compares its bytes.
func (b *broker) read(i int) error {
	_, s := b.segment(i)
	from := s.File.ReadLocation()
	defer from.Release()
	got := make([]byte, from.Size())
	_, err := from.ReadAt(b.t.Context(), got, 0)
	if err == nil && !bytes.Equal(got, b.logs[i]) {
		b.t.Errorf("a read of segment %d returned wrong bytes", i)
	}
	return err
}

func (b *broker) rehydrate(i int) error {
	_, s := b.segment(i)
	if err := b.Transfers.Rehydrate(b.t.Context(), s.File); err != nil {
		return err
	}
	if got, err := os.ReadFile(b.path(i)); err != nil || !bytes.Equal(got, b.logs[i]) {
		b.t.Errorf("segment %d was rehydrated with wrong bytes: %v", i, err)
	}
	return nil
}

// deepCheck returns the findings of `check --deep` about single segments.
func (b *broker) deepCheck() (findings []check.Finding) {
	b.t.Helper()
	result, err := check.Run(b.t.Context(), check.Options{
		Root: b.Root, Store: b.store, Rules: b.Table.Broker(), Deep: true,
		Report: func(f check.Finding) { findings = append(findings, f) }, Progress: func(check.Progress) {},
	})
	b.do(err)
	if result.Markers != sealed {
		b.t.Errorf("the check saw %d markers", result.Markers)
	}
	return findings
}

// key returns the key of an object of a broker's segment.
func (b *broker) key(raw *sim.Store, i int, suffix string) string {
	keys := raw.Keys()
	return keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, b.marker(i).UploadID.String()+suffix) })]
}

// One partition has plain and encoded segments, with and without block checksums. All of them
// survive a remount, pass a deep check, and are read and rehydrated.
func TestMixedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := sim.New(sim.Options{})
		b := newBroker(t, raw, "a", remote.Compressed, remote.Plain, remote.Compressed, remote.Compressed)
		b.logs[2][100] ^= 1 // so the segment is uploaded with block checksums
		b.do(os.WriteFile(b.path(2), b.logs[2], 0o644))
		b.tierOut()
		if plain, encoded := remotetest.Count(t, raw); plain != 1 || encoded != 3 || b.marker(2).Flags&marker.FlagBlockChecksums == 0 {
			t.Fatalf("%d plain and %d encoded segments; %+v", plain, encoded, b.marker(2))
		}
		b.open()
		if found := b.deepCheck(); len(found) != 1 || found[0].Kind != check.Unverified {
			t.Errorf("findings: %+v", found)
		}
		for i := range sealed {
			b.do(b.read(i))
			b.do(b.rehydrate(i))
		}
	})
}

// A damaged encoded object is a finding of a deep check, and an error for every reader.
func TestDamagedObject(t *testing.T) {
	flip := func(at func(size int) int) func([]byte) []byte {
		return func(b []byte) []byte { b[at(len(b))] ^= 1; return b }
	}
	middle, last := flip(func(n int) int { return n / 2 }), flip(func(n int) int { return n - 1 })
	for name, tc := range map[string]struct {
		suffix  string
		damage  func([]byte) []byte
		finding check.Kind
		read    error
	}{
		"frame":          {bucket.LogSuffix, middle, check.RemoteObjectBytes, objstore.ErrBadObject},
		"footer":         {bucket.LogSuffix, last, check.RemoteObjectBytes, nil}, // reads use a copy of the table
		"truncated":      {bucket.LogSuffix, func(b []byte) []byte { return b[:len(b)/2] }, check.RemoteObjectSize, objstore.ErrRange},
		"sidecar object": {bucket.SidecarSuffix, middle, check.RemoteObjectBytes, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				raw := sim.New(sim.Options{})
				b := newBroker(t, raw, "a", remote.Compressed)
				b.tierOut()
				if found := b.deepCheck(); len(found) != 0 {
					t.Fatalf("findings before the damage: %+v", found)
				}
				key := b.key(raw, 1, tc.suffix)
				raw.Corrupt(key, tc.damage)
				found := b.deepCheck()
				if !slices.ContainsFunc(found, func(f check.Finding) bool { return f.Kind == tc.finding && strings.Contains(f.Problem, key) }) {
					t.Errorf("findings: %+v", found)
				}
				if err := b.read(1); !errors.Is(err, tc.read) {
					t.Errorf("read: %v, want %v", err, tc.read)
				}
				if err := b.rehydrate(1); (err == nil) != (tc.read == nil) {
					t.Errorf("rehydrate: %v", err)
				}
			})
		})
	}
}

// A replica adopts an upload with the uploader's encoding, whichever it would have used itself. It
// compares stored bytes only with those of a plain object.
func TestReplicaAdoptsTheUploadersEncoding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := sim.New(sim.Options{})
		a := newBroker(t, raw, "a", remote.Plain, remote.Compressed)
		b := newBroker(t, raw, "b", remote.Plain, remote.Plain, remote.Compressed, remote.Compressed)
		a.Upload()
		for i := range sealed {
			p, s := b.segment(i)
			verification, err := b.Transfers.Verify(t.Context(), p, s)
			b.do(err)
			b.do(verification.FindOrClaim(t.Context()))
			u, err := verification.Begin()
			b.do(err)
			b.do(u.Reference(t.Context(), func(ctx context.Context, o volume.UploadObject) error {
				return objstore.Verify(ctx, raw, o.Key, o.Body, objstore.Features{}, true)
			}))
			b.do(u.Commit())
			u.Close()
			if own, theirs := b.marker(i), a.marker(i); own.UploadID != theirs.UploadID || own.Encoding != theirs.Encoding {
				t.Errorf("segment %d has the marker %+v; the uploader has %+v", i, own, theirs)
			}
		}
		b.tierOut()
		for i := range sealed {
			b.do(b.read(i))
		}
		if plain, encoded := remotetest.Count(t, raw); plain != 2 || encoded != 2 {
			t.Errorf("%d plain and %d encoded segments", plain, encoded)
		}
	})
}

// A reader of a damaged encoded upload continues with another replica's plain upload.
func TestFallbackToAnotherEncoding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := sim.New(sim.Options{})
		a, b := newBroker(t, raw, "a", remote.Compressed), newBroker(t, raw, "b", remote.Plain)
		a.tierOut()
		raw.Corrupt(a.key(raw, 0, bucket.LogSuffix), func(b []byte) []byte { b[0] ^= 1; return b })
		if err := a.read(0); !errors.Is(err, objstore.ErrBadObject) {
			t.Fatalf("read: %v", err)
		}
		a.Repairer.Repair(t.Context(), time.Now()) // marks the upload as damaged
		b.Upload()
		time.Sleep(time.Hour)
		a.do(a.read(0))
		a.Repairer.Repair(t.Context(), time.Now())
		if rec := a.marker(0); rec.UploadID != b.marker(0).UploadID || rec.Encoding != remote.Plain {
			t.Errorf("the marker is %+v", rec)
		}
	})
}
