//go:build system

package restore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
)

func content(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func findings(r Result, kind catalog.Kind) []catalog.Finding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f catalog.Finding) bool { return f.Kind != kind })
}

// transactional returns a batch of one record in a producer's transaction. abort makes it the marker
// that aborts the transaction.
func transactional(offset uint64, producer int64, abort bool) []byte {
	b := segmenttest.KafkaBatch(offset, segmenttest.Time(offset), [][]byte{[]byte("value")})
	attributes := uint16(0x10)
	if abort { // a record with the key {version 0, type 0} and the value {version 0, coordinator epoch 0}
		b, attributes = append(b[:61], 32, 0, 0, 0, 8, 0, 0, 0, 0, 12, 0, 0, 0, 0, 0, 0, 0), 0x30
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	}
	binary.BigEndian.PutUint16(b[21:], attributes)
	binary.BigEndian.PutUint64(b[43:], uint64(producer))
	binary.BigEndian.PutUint16(b[51:], 0)
	segmenttest.KafkaSeal(b)
	return b
}

// Without its .txnindex a segment shows aborted records to read_committed consumers. An unusable
// sidecar is rebuilt, although the transaction began in the segment before.
func TestSidecarIsRebuilt(t *testing.T) {
	aborted := []byte{0, 0} // version; then producer, first offset, last offset, last stable offset
	for _, field := range []uint64{7, 0, 3, 4} {
		aborted = binary.BigEndian.AppendUint64(aborted, field)
	}
	for name, damage := range map[string]func(b *catalogtest.Bucket, o *Options, key string){
		"missing":  func(b *catalogtest.Bucket, _ *Options, key string) { remove(t, b.Store, key) },
		"archived": func(b *catalogtest.Bucket, _ *Options, key string) { b.Archive(key, true) },
		"flipped": func(b *catalogtest.Bucket, _ *Options, key string) {
			b.Corrupt(key, func(data []byte) []byte { data[3] ^= 1; return data })
		},
		"oversized": func(b *catalogtest.Bucket, o *Options, key string) { o.Store = bucket.Plain(oversized{b, t, key}) },
	} {
		t.Run(name, func(t *testing.T) {
			b, v, o, dir := group(t)
			l := v.Log("t-0")
			l.Store(0, 1, slices.Concat(transactional(0, 7, false), transactional(1, 7, false)), nil)
			second := l.Store(2, 3, slices.Concat(transactional(2, 7, false), transactional(3, 7, true)), map[string][]byte{".txnindex": aborted})
			l.Snapshot = catalogtest.EmptySnapshot()
			v.PutManifests()
			damage(b, &o, l.Key(second, bucket.SidecarSuffix))
			rebuilt := findings(mustRun(t, o), catalog.SidecarRebuilt)
			if len(rebuilt) != 1 || rebuilt[0].Partition != "t-0" || rebuilt[0].From != 2 || rebuilt[0].To != 3 {
				t.Errorf("findings: %+v", rebuilt)
			}
			if got := content(t, dir, "t-0", "00000000000000000002.txnindex"); got != string(aborted) {
				t.Errorf("the aborted transactions are %x, want %x", got, aborted)
			}
		})
	}
}

// oversized lists one object as larger than any sidecar. Reading it fails the test.
type oversized struct {
	objstore.Store
	t   *testing.T
	key string
}

func (s oversized) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := s.Store.List(ctx, prefix, after, opts)
	for i, o := range page.Objects {
		if o.Key == s.key {
			page.Objects[i].Size = remote.MaxSidecarSize + 1
		}
	}
	return page, err
}

func (s oversized) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if key == s.key {
		s.t.Errorf("%s is read", key)
	}
	return s.Store.GetRange(ctx, key, off, n)
}

// A listing does not show that an object is archived. The restore finds out when it takes its
// reference, uses another copy, and stops only the partition that has none.
func TestArchivedObjects(t *testing.T) {
	b, v, o, _ := group(t)
	copied, lost := v.Log("copied-0").Upload(0, 10, 20), v.Log("lost-0").Upload(0, 10, 20)
	v.PutManifests()
	key := copied.Key(copied.Markers[0], bucket.LogSuffix)
	info, _ := b.Head(t.Context(), key)
	data, _ := b.Bytes(key)
	remove(t, b.Store, key)
	w := b.Replica("w", 2, time.Minute)
	again := w.Log("copied-0").Upload(0, 10).Markers[0]
	w.PutManifests()
	b.Object(key, data, info.Metadata)
	b.Archive(key, true)
	b.Archive(lost.Key(lost.Markers[0], bucket.LogSuffix), true)

	result, err := Run(t.Context(), o)
	gaps := findings(result, catalog.Gap)
	if !errors.Is(err, ErrIncomplete) || len(gaps) != 1 || !strings.HasPrefix(gaps[0].String(), "lost-0: offsets 0 to 9") || !strings.Contains(gaps[0].Text, "archive") {
		t.Fatalf("%+v, %v", result, err)
	}
	mount := mounted(t, o.Root, b)
	if p, ok := mount.Table.PartitionOf("copied-0"); !ok || result.Segments != 2 || p.Segments()[0].Record.UploadID != again.UploadID {
		t.Errorf("copied-0 does not use the other copy: %+v", result)
	}
	for _, tombstone := range mount.Deletions.Pending() {
		if reference := tombstone.Record.RefID; reference == lost.Markers[0].RefID || reference == lost.Markers[1].RefID {
			t.Errorf("a reference of the stopped partition is released: %+v", tombstone)
		}
	}
}

// Another volume may delete its private objects at any time, so the restore downloads the one that
// it needs.
func TestPrivateObjectIsDownloaded(t *testing.T) {
	b, v, o, dir := group(t)
	w := b.Replica("w", 2, time.Minute)
	v.Private, w.Private = true, true
	own, other := v.Log("t-0").Upload(0, 10, 20, 30), w.Log("t-0").Upload(0, 10, 20, 30)
	v.PutManifests()
	w.PutManifests()
	remove(t, b.Store, own.Key(own.Markers[1], bucket.LogSuffix))
	mustRun(t, o)
	want, _ := b.Bytes(other.Key(other.Markers[1], bucket.LogSuffix))
	if got := content(t, dir, "t-0", backing.SegmentName(10)); !bytes.Equal([]byte(got), want) {
		t.Errorf("the local segment has %d bytes, the object %d", len(got), len(want))
	}
	if got := starts(t, mounted(t, o.Root, b), "t-0"); !slices.Equal(got, []uint64{0, 10, 20, 30}) {
		t.Errorf("the segments begin at %v", got)
	}
}

// Deleted records do not come back: not from inside a segment, and not when nothing newer is uploaded.
func TestLogStart(t *testing.T) {
	b, v, o, dir := group(t)
	v.Log("beyond-0").Upload(0, 10, 20)
	v.Log("inside-0").Upload(0, 10, 20)
	v.Files[bucket.LogStartFile] = checkpointOf("beyond 0 25", "inside 0 15")
	v.PutManifests()
	mustRun(t, o)
	mount := mounted(t, o.Root, b)
	if beyond, inside := starts(t, mount, "beyond-0"), starts(t, mount, "inside-0"); !slices.Equal(beyond, []uint64{25}) || !slices.Equal(inside, []uint64{10, 20}) {
		t.Errorf("the segments begin at %v and %v", beyond, inside)
	}
	if got := content(t, dir, logStartFile); got != string(v.Files[bucket.LogStartFile]) {
		t.Errorf("the logs start at %q", got)
	}
}

// A log that ends inside a transaction is restored, with the command that ends the transaction.
func TestOpenTransaction(t *testing.T) {
	b, v, o, _ := group(t)
	v.Log("my-topic-3").Store(0, 2, slices.Concat(transactional(0, 8, false), transactional(1, 7, false), transactional(2, 8, true)), nil)
	v.PutManifests()
	open := findings(mustLack(t, o), catalog.OpenTransaction)
	w := b.Replica("w", 2, time.Minute)
	w.Log("my-topic-3")
	w.PutManifests()
	_, _, clone, _ := group(t)
	clone.Store, clone.As = bucket.Plain(b), "clone"
	if got := findings(mustRun(t, clone), catalog.OpenTransaction); !slices.Equal(got, open) {
		t.Errorf("a clone beside a running replica finds %+v", got)
	}
	if len(open) != 1 || !strings.Contains(open[0].Text, "producer 7") || !strings.Contains(open[0].Text, "abort --topic my-topic --partition 3 --start-offset 1`") {
		t.Errorf("findings: %+v", open)
	}
}

// The producer snapshot that knows of the transaction is lost with the last segment's sidecar.
func TestOpenTransactionWithoutSidecar(t *testing.T) {
	b, v, o, _ := group(t)
	l := v.Log("t-0")
	l.Store(0, 0, transactional(0, 7, false), nil)
	last := l.Store(1, 2, slices.Concat(transactional(1, 8, false), transactional(2, 8, true)), nil)
	v.PutManifests()
	remove(t, b.Store, l.Key(last, bucket.SidecarSuffix))
	if open := findings(mustLack(t, o), catalog.OpenTransaction); len(open) != 1 || open[0].From != 0 {
		t.Errorf("findings: %+v", open)
	}
}

// A restore from a copy of the bucket uses the copy's keys alone, shared and private ones.
func TestCopiedBucket(t *testing.T) {
	b, v, o, dir := group(t)
	v.Log("shared-0").Upload(0, 10, 20)
	v.Private = true
	v.Log("private-0").Upload(0, 10, 20)
	v.PutManifests()
	s := b.CopyTo("backup")
	o.Store, o.Prefix, o.SharePrefix = bucket.Plain(s), "backup", "backup"
	if result := mustRun(t, o); result.Segments != 4 {
		t.Errorf("%+v", result)
	}
	registry, _ := filepath.Glob(filepath.Join(dir, backing.StateDir, backing.PartitionsDir, "*"))
	for _, name := range registry {
		if entry := content(t, name); strings.Contains(entry, `"p/`) || len(registry) != 2 {
			t.Errorf("one of %d registry entries is %s", len(registry), entry)
		}
	}
	if keys := matching(s, "p/"); slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "p/") }) {
		t.Errorf("the restore wrote under the original's prefix: %q", keys)
	}
}

// After the loss of a whole cluster the brokers are restored one after another. A restored volume is
// no running replica, so the second one gets the same answer as the first.
func TestBrokersOneAfterAnother(t *testing.T) {
	b, v, o, _ := group(t)
	w := b.Replica("w", 2, time.Hour)
	for _, r := range []*catalogtest.Replica{v, w} {
		r.Log("t-0").Upload(0, 10).Upload(20, 30)
		r.PutManifests()
	}
	o.Gaps = KeepGaps
	for _, o.Volume = range []string{v.Name, w.Name} {
		o.Root = open(t, t.TempDir())
		if result := mustRun(t, o); result.Segments != 2 || len(findings(result, catalog.Gap)) != 1 {
			t.Errorf("%+v", result)
		}
	}
}

// A mount replaces the lost volume's manifest. The run that adds a stopped partition afterwards still
// knows its log start, and that the cluster's metadata is lost.
func TestCompletingAfterAMount(t *testing.T) {
	b, v, o, dir := group(t)
	v.Log("whole-0").Upload(0, 10)
	l := v.Log("t-0").Upload(0, 10, 20, 30, 40)
	v.Files[bucket.LogStartFile], v.Files[bucket.QuorumFile] = checkpointOf("t 0 15"), []byte(`{"currentVoters":[{"voterId":1}]}`)
	v.PutManifests()
	remove(t, b.Store, l.Key(l.Markers[2], bucket.LogSuffix))
	if result, err := Run(t.Context(), o); !errors.Is(err, ErrIncomplete) || len(result.Stopped) != 1 {
		t.Fatalf("%+v, %v", result, err)
	}
	delete(v.Logs, "t-0")
	delete(v.Files, bucket.LogStartFile)
	v.PutManifests()
	o.Gaps = KeepGaps
	if result, err := Run(t.Context(), o); !errors.Is(err, ErrIncomplete) || len(result.Stopped) > 0 || !result.NoMetadata {
		t.Fatalf("%+v, %v", result, err)
	}
	if got := starts(t, mounted(t, o.Root, b), "t-0"); !slices.Equal(got, []uint64{10, 30, 40}) || content(t, dir, logStartFile) != string(checkpointOf("t 0 15")) {
		t.Errorf("the segments begin at %v, and the logs at %q", got, content(t, dir, logStartFile))
	}
}

// A repair marks an upload whose sidecar is damaged, and its replica may be lost before it uploads the
// segment again. The restore then downloads the marked upload, unless its bytes are wrong.
func TestOnlyUploadIsMarked(t *testing.T) {
	for _, flipped := range []bool{false, true} {
		b, v, o, dir := group(t)
		l := v.Log("t-0").Upload(0, 10, 20)
		v.PutManifests()
		key := l.Key(l.Markers[0], bucket.LogSuffix)
		b.Object(l.Key(l.Markers[0], ".bad"), nil, nil)
		if flipped {
			b.Corrupt(key, func(data []byte) []byte { data[len(data)-1] ^= 1; return data })
		}
		result, err := Run(t.Context(), o)
		if flipped != (err != nil) || flipped != (len(findings(result, catalog.Gap)) == 1) {
			t.Fatalf("flipped %v: %+v, %v", flipped, result, err)
		}
		if want, _ := b.Bytes(key); !flipped && content(t, dir, "t-0", backing.SegmentName(0)) != string(want) {
			t.Error("the local segment differs from the object")
		}
	}
}
