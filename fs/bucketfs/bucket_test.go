package bucketfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// view is a file system without a kernel.
type view struct {
	*fileSystem
	t *testing.T
}

// newView returns a file system that has not read its store yet.
func newView(t *testing.T, store *bucket.Bucket, o Options) view {
	o.Catalog = catalog.Options{Store: store, Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	o.CacheParent, o.Log = t.TempDir(), slog.New(slog.DiscardHandler)
	chunks, remove, err := openCache(o)
	must(t, err)
	t.Cleanup(func() { must(t, remove()) })
	return view{newFileSystem(o, chunks), t}
}

func (v view) polled() view {
	v.t.Helper()
	must(v.t, v.refresh(v.t.Context()))
	return v
}

func (v view) entry(at string) *entry {
	v.t.Helper()
	e, err := v.find(v.t.Context(), at)
	must(v.t, err)
	if e == nil {
		v.t.Fatalf("%s does not exist", at)
	}
	return e
}

// names returns the sorted names in a directory that end with suffix.
func (v view) names(dir, suffix string) []string {
	v.t.Helper()
	all, err := v.entry(dir).list(v.t.Context())
	must(v.t, err)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

func (v view) read(at string) ([]byte, error) {
	v.t.Helper()
	e := v.entry(at)
	read, err := e.open(v.t.Context())
	if err != nil {
		return nil, err
	}
	content := make([]byte, e.size)
	return content, read(v.t.Context(), content, 0)
}

func (v view) has(at string, want []byte) {
	v.t.Helper()
	if got, err := v.read(at); err != nil || !bytes.Equal(got, want) {
		v.t.Fatalf("%s: got %d bytes, want %d other bytes: %v", at, len(got), len(want), err)
	}
}

func (v view) fails(at string, words ...string) {
	v.t.Helper()
	_, err := v.read(at)
	wantErrorText(v.t, err, words...)
}

func wantErrorText(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, word := range words {
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("got the error %v, want one with %q", err, word)
		}
	}
}

func logAt(base uint64) string { return "orders-0/" + backing.SegmentName(base) }

func flipLast(data []byte) []byte {
	data[len(data)-1] ^= 1
	return data
}

// Two replicas upload, delete and recreate a topic, and one of them loses or damages objects. The
// files always equal the true log, and an inode never has two contents.
func TestFollowsRandomScenarios(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { followRandomScenario(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func followRandomScenario(t *testing.T, random *rand.Rand) {
	b := catalogtest.New(t)
	replicas := []*catalogtest.Replica{b.Replica("a", 1, 0), b.Replica("b", 2, 0)}
	v, inodes, bounds := newView(t, bucket.Plain(b), Options{}), map[uint64]string{}, []uint64{0}
	for step := range 20 {
		action, end := random.IntN(8), bounds[len(bounds)-1]
		switch {
		case step == 0 || action == 0:
			for _, r := range replicas {
				r.Private, r.Topic = true, fmt.Sprint("topic", step)
				r.Log("orders-0")
			}
			bounds, end = []uint64{0}, 0
		case action == 1 && len(bounds) > 1:
			bounds = bounds[1:]
		}
		bounds = append(bounds, end+1+random.Uint64N(3))
		for i, r := range replicas {
			l := r.Logs["orders-0"].Upload(end, bounds[len(bounds)-1])
			key := l.Key(l.Markers[len(l.Markers)-1], bucket.LogSuffix)
			if action == 2+i {
				b.Corrupt(key, flipLast)
			} else if action == 4+i {
				must(t, b.Delete(t.Context(), key))
			}
			l.Start = bounds[0]
			r.PutManifests()
		}
		writes := b.Count("put") + b.Count("delete")
		v.polled()
		var want []string
		for i, base := range bounds[:len(bounds)-1] {
			content := replicas[0].Logs["orders-0"].Batches(base, bounds[i+1])
			v.has(logAt(base), content)
			ino := identity(logAt(base), v.entry(logAt(base))).Ino
			if before, seen := inodes[ino]; seen && before != string(content) {
				t.Fatalf("step %d: the inode of %s had other bytes before", step, logAt(base))
			}
			inodes[ino], want = string(content), append(want, path.Base(logAt(base)))
		}
		if got := v.names("orders-0", ".log"); !slices.Equal(got, want) || b.Count("put")+b.Count("delete") != writes {
			t.Fatalf("step %d: got %v, want %v and no write to the store", step, got, want)
		}
	}
}

func TestLossesAreFilesThatFail(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("orders-0").Upload(0, 5, 10, 15, 20, 25)
	r.Log("orders-2").Upload(0, 5)
	r.PutManifests()
	must(t, b.Delete(t.Context(), l.Key(l.Markers[1], bucket.LogSuffix)))
	b.Corrupt(l.Key(l.Markers[2], bucket.LogSuffix), flipLast)
	v := newView(t, bucket.Plain(b), Options{}).polled()
	if names := v.names("orders-0", ".log"); len(names) != 5 {
		t.Errorf("got %v, want five segments", names)
	}
	must(t, b.Delete(t.Context(), l.Key(l.Markers[3], bucket.LogSuffix)))
	v.fails(logAt(5), "orders-0", "offsets 5 to 9 are missing")
	v.fails(logAt(10), "orders-0", "offsets 10 to 14", "bad object")
	v.fails(logAt(15), "orders-0", "offsets 15 to 19", "deleted from the store")
	v.has(logAt(20), l.Batches(20, 25))
	_, err := v.entry("orders-1").list(t.Context())
	wantErrorText(t, err, "orders-1", "no offsets")
}

func TestSegmentAfterAnUnfinishedUpload(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 24*time.Hour)
	l := r.Log("orders-0").Upload(0, 5)
	r.PutManifests()
	b.Metadata = map[string]string{bucket.UploadedBelowKey: "5"}
	l.Upload(10, 15)
	newView(t, bucket.Plain(b), Options{}).polled().has(logAt(10), l.Batches(10, 15))
}

func TestKafkaRemoteStorageIsAFileThatFails(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("orders-0").Upload(10, 15)
	l.Start, r.Files[bucket.LogStartFile] = 10, []byte("0\n1\norders 0 0\n")
	r.PutManifests()
	v := newView(t, bucket.Plain(b), Options{}).polled()
	v.fails(logAt(0), "offsets 0 to 9 are only in Kafka's own remote storage")
	v.has(logAt(10), l.Batches(10, 15))
}

// A read in the middle of a segment is verified even if the index could not be read just before.
func TestNoUnverifiedBytesWithoutTheIndex(t *testing.T) {
	b := catalogtest.New(t)
	b.SidecarObject, b.Payload, b.Metadata = true, 20000, map[string]string{layout.TopicIDKey: catalogtest.TopicID}
	b.Claim(0)
	b.Segment("orders-0", [16]byte{1}, 0, catalogtest.First)
	b.PutManifests(nil)
	for _, key := range b.Keys() {
		if strings.HasSuffix(key, bucket.LogSuffix) {
			b.Corrupt(key, flipLast)
		}
	}
	e := newView(t, bucket.Plain(b), Options{}).polled().entry(logAt(0))
	read, err := e.open(t.Context())
	must(t, err)
	b.SetHook(func(_ context.Context, _, key string) error {
		if strings.HasSuffix(key, bucket.SidecarSuffix) {
			return objstore.ErrTransient
		}
		return nil
	})
	wantErrorText(t, read(t.Context(), make([]byte, 10), e.size-10), "store unavailable")
	b.SetHook(nil)
	wantErrorText(t, read(t.Context(), make([]byte, 10), e.size-10), "bad object")
	must(t, read(t.Context(), make([]byte, 10), e.size/2))
}

func TestOpenSegmentFindsANewCopy(t *testing.T) {
	b := catalogtest.New(t)
	first, second := b.Replica("a", 1, 0), b.Replica("b", 2, 0)
	first.Private = true
	l := first.Log("orders-0").Upload(0, 5)
	first.PutManifests()
	v := newView(t, bucket.Plain(b), Options{}).polled()
	read, err := v.entry(logAt(0)).open(t.Context())
	must(t, err)
	second.Log("orders-0").Upload(0, 5)
	second.PutManifests()
	must(t, b.Delete(t.Context(), l.Key(l.Markers[0], bucket.LogSuffix)))
	v.polled()
	got := make([]byte, l.Markers[0].Size)
	must(t, read(t.Context(), got, 0))
	if !bytes.Equal(got, l.Batches(0, 5)) {
		t.Error("the bytes differ")
	}
}

func TestSidecarFiles(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l, aborted := r.Log("orders-0"), bytes.Repeat([]byte("x"), 5000)
	l.Store(0, 4, l.Batches(0, 5), map[string][]byte{".txnindex": aborted})
	damaged := l.Store(5, 9, l.Batches(5, 10), map[string][]byte{".txnindex": aborted})
	r.Files[bucket.LogStartFile] = []byte("0\n1\norders 0 3\n")
	l.Tail(10, 12)
	r.PutManifests()
	r.Backup()
	b.Corrupt(l.Key(damaged, bucket.SidecarSuffix), func(data []byte) []byte { data[0]++; return data })
	v := newView(t, bucket.Plain(b), Options{}).polled()
	if names := v.names("orders-0", ""); len(names) != 11 {
		t.Errorf("got %v, want four files of each segment and three small files", names)
	}
	gets := b.Count("get")
	v.names("orders-0", "")
	if b.Count("get") != gets {
		t.Error("the second listing has read the store")
	}
	v.has("orders-0/"+segment.FormatBaseOffset(0)+".txnindex", aborted)
	v.has(logAt(0), l.Batches(0, 5))
	v.has("orders-0/"+bucket.LogStartFile, r.Files[bucket.LogStartFile])
	v.has("orders-0/"+bucket.TopicFile, []byte("version: 0\ntopic_id: "+catalogtest.TopicID))

	rebuilt := "orders-0/" + segment.FormatBaseOffset(5) + ".timeindex"
	if _, err := v.read(rebuilt); !errors.Is(err, errReplaced) {
		t.Errorf("got %v for a file that was rebuilt after its lookup", err)
	}
	if content, err := v.read(rebuilt); err != nil || len(content) == 0 {
		t.Errorf("got %d bytes and %v after the next lookup", len(content), err)
	}
}

// A missing transaction index means that no transaction was aborted, so a lost one must not look so.
func TestLostSidecarFilesFail(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("orders-0")
	l.Store(0, 4, l.Batches(0, 5), map[string][]byte{".txnindex": []byte("x")})
	r.PutManifests()
	b.SetHook(func(_ context.Context, _, key string) error {
		if strings.HasSuffix(key, bucket.SidecarSuffix) {
			return objstore.ErrAuth
		}
		return nil
	})
	v := newView(t, bucket.Plain(b), Options{}).polled()
	v.fails("orders-0/"+segment.FormatBaseOffset(0)+".index", "offsets 0 to 4")
	_, err := v.find(t.Context(), "orders-0/"+segment.FormatBaseOffset(0)+".txnindex")
	wantErrorText(t, err, "orders-0", "offsets 0 to 4")
}
