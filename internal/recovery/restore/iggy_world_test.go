package restore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

const (
	iggyPartition = "streams/0/topics/1/partitions/0"
	iggyOther     = "streams/0/topics/2/partitions/0"
	perSegment    = 10 // messages
)

// node writes the objects of an Iggy volume, and keeps the true logs by itself.
type node struct {
	*catalogtest.Bucket
	t     *testing.T
	name  string
	clock *time.Time
	logs  map[string]*nodeLog
	// revision counts the changes of the server's metadata.
	revision int
	// streamsOnly is set if the volume is the streams directory, and so lacks the metadata.
	streamsOnly bool
}

type nodeLog struct {
	inc     marker.Incarnation
	records bucket.Markers
	next    uint64
	files   map[string][]byte
}

func newNode(t *testing.T) *node {
	n := &node{Bucket: catalogtest.New(t), t: t, name: catalogtest.Volume, clock: new(time.Now().Add(-time.Minute)), logs: map[string]*nodeLog{}}
	n.Claim(time.Hour)
	n.create(iggyPartition)
	return n
}

func (n *node) tick() time.Time {
	*n.clock = n.clock.Add(time.Millisecond)
	return *n.clock
}

func (n *node) create(at string) {
	n.revision++
	n.logs[at] = &nodeLog{inc: marker.NewIncarnation(), files: map[string][]byte{}}
}

// restart empties a log, and leaves its objects in the store, as the delete grace period does. Its file purge.gen is
// one that manifests of 0.10.0 can have.
func (n *node) restart(at string) {
	n.revision++
	l := n.logs[at]
	l.records, l.next, l.files = nil, 0, map[string][]byte{"purge.gen": {byte(n.revision)}}
}

// fenceAndReturn uploads segments of the log that follows a fence, and then puts the earlier log back.
func (n *node) fenceAndReturn(at string, segments int) {
	l := n.logs[at]
	before := *l
	l.records, l.next = nil, 0
	n.upload(at, segments)
	*l = before
}

func (n *node) registration(at string) bucket.Registration {
	return bucket.Registration{Path: at, Layout: layout.Iggy, Prefix: bucket.PartitionKey(catalogtest.Prefix, n.name, at, n.logs[at].inc)}
}

func (n *node) key(at string, i int, suffix string) string {
	return n.registration(at).Key(n.logs[at].records[i], suffix)
}

// upload stores further segments of one batch each, on this node and its replicas.
func (n *node) upload(at string, segments int, replicas ...*node) {
	for range segments {
		start, now := n.logs[at].next, n.tick()
		log := segmenttest.IggyBatch(start, now, slices.Repeat([][]byte{[]byte("message")}, perSegment))
		index, _ := binary.Append(nil, binary.LittleEndian, []uint64{start, uint64(now.UnixMicro()), 0})
		for _, one := range append(replicas, n) {
			l := one.logs[at]
			rec := marker.Marker{
				Start: start, End: start + perSegment - 1, Size: int64(len(log)), IndexSize: int64(len(index)), FirstTimestamp: now.UnixMicro(),
				MaxTimestamp: now.UnixMicro(), Incarnation: l.inc, UploadID: marker.NewUploadID(), LogHash: xxh3.Hash128(log).Bytes(),
			}
			l.records, l.next = append(l.records, rec), rec.End+1
			one.Object(one.registration(at).Key(rec, ".index"), index, nil)
			metadata := catalogtest.MetadataOf(rec)
			maps.Copy(metadata, one.Metadata)
			one.Object(one.registration(at).Key(rec, ".log"), log, metadata)
		}
	}
}

func (n *node) journal() []byte { return bytes.Repeat([]byte("op"), n.revision) }

// describe stores the manifests. The old format has neither the metadata nor the logs.
func (n *node) describe(released bool) {
	volume := bucket.VolumeManifest{Written: n.tick(), Volume: catalogtest.ID, Layout: layout.Iggy, Partitions: map[string]string{}}
	if !released {
		volume.Logs, volume.Files = map[string]bucket.LogState{}, map[string][]byte{"metadata/journal.wal": n.journal()}
	}
	if n.streamsOnly {
		volume.Files = nil
	}
	for at, l := range n.logs {
		state := bucket.LogState{Start: l.next, Active: l.next, Files: l.files}
		if len(l.records) > 0 {
			state.Start, state.FirstTimestamp = l.records[0].Start, l.records[0].FirstTimestamp
			volume.Partitions[l.inc.String()] = at
			storeManifest(n, bucket.ManifestKey(catalogtest.Prefix, n.name, l.inc), bucket.Manifest{
				Written: volume.Written, Path: at, Layout: layout.Iggy, Incarnation: l.inc.String(), Records: l.records, Next: l.next,
				Registry: map[string]bucket.Registration{l.inc.String(): n.registration(at)},
			})
		}
		if !released {
			volume.Logs[at] = state
		}
	}
	storeManifest(n, bucket.VolumeManifestKey(catalogtest.Prefix, n.name), volume)
}

func storeManifest[M bucket.Manifest | bucket.VolumeManifest](n *node, key string, m M) {
	content, err := bucket.EncodeManifest(m)
	if err != nil {
		n.t.Fatal(err)
	}
	n.Object(key, content, nil)
}

func (n *node) remove(key string) {
	if err := n.Delete(n.t.Context(), key); err != nil {
		n.t.Fatal(err)
	}
}

// options are for a restore into dir, whose guard is removed when the test ends.
func (n *node) options(t *testing.T, dir string) Options {
	t.Cleanup(func() {
		if err := inDir(open(t, dir), "runtime", backing.RemoveWipeGuard); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Error(err)
		}
	})
	return Options{Root: open(t, dir), Store: bucket.Plain(n.Bucket), Prefix: catalogtest.Prefix, Volume: catalogtest.Volume, Explicit: true, TakeOver: true}
}

// want checks that a partition in dir has exactly these segments, each with its index and, if it is
// evicted, its start file, and then an empty one at next.
func (n *node) want(t *testing.T, dir, at string, markers bucket.Markers, next uint64) {
	t.Helper()
	got, err := fs.Glob(os.DirFS(filepath.Join(dir, at)), "*0000*")
	want := []string{segment.FormatBaseOffset(next) + ".index", segment.FormatBaseOffset(next) + ".log"}
	for _, rec := range markers {
		stem := segment.FormatBaseOffset(rec.Start)
		if log, err := os.ReadFile(filepath.Join(dir, at, stem+".log")); err == nil && xxh3.Hash128(log).Bytes() == rec.LogHash {
			want = append(want, stem+".index", stem+".log")
			continue
		}
		want = append(want, stem+".index", stem+".remote")
		if have, err := marker.Read(open(t, filepath.Join(dir, at)), stem+".remote"); err != nil || have.LogHash != rec.LogHash {
			t.Errorf("%s/%s has other messages: %v", at, stem, err)
		}
	}
	got = slices.DeleteFunc(got, func(name string) bool { return filepath.Ext(name) == ".anchor" })
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%s has %q, %v; want %q", at, got, err, want)
	}
}

// wantAll checks that dir has the node's true logs, their small files and the metadata.
func (n *node) wantAll(t *testing.T, dir string) {
	t.Helper()
	files := filesOf(t, dir)
	for at, l := range n.logs {
		n.want(t, dir, at, l.records, l.next)
		for name, content := range l.files {
			if files[at+"/"+name] != string(content) {
				t.Errorf("%s/%s is %q, want %q", at, name, files[at+"/"+name], content)
			}
		}
	}
	if got := iggyDirs(open(t, dir), "*"); len(got) != len(n.logs) {
		t.Errorf("the partitions are %q", got)
	}
	if got := files["metadata/journal.wal"]; got != string(n.journal()) {
		t.Errorf("the journal is %q, want %q", got, n.journal())
	}
}

func kinds(r Result) string {
	var all []string
	for _, f := range r.Findings {
		all = append(all, string(f.Kind))
	}
	return fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(all))))
}
