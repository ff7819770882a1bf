package bucketfs

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
)

// manifestOf returns the key and the content of the only partition manifest of a volume.
func manifestOf(t *testing.T, b *catalogtest.Bucket, volume string) (string, bucket.Manifest) {
	keys := b.Keys()
	key := keys[slices.IndexFunc(keys, func(key string) bool {
		return strings.HasPrefix(key, bucket.VolumeManifestKey(catalogtest.Prefix, volume)+"-")
	})]
	content, _ := b.Bytes(key)
	m, err := bucket.DecodeManifest[bucket.Manifest](content)
	must(t, err)
	return key, m
}

func TestTwoClustersWithOneTopicName(t *testing.T) {
	b := catalogtest.New(t)
	wantErrorText(t, newView(t, bucket.Plain(b), Options{}).refresh(t.Context()), catalog.ErrNoVolumes.Error())
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 5)
	r.Log("carts-0").Upload(0, 5)
	r.PutManifests()
	running := newView(t, bucket.Plain(b), Options{}).polled()

	other := b.Replica("b", 1, 0)
	other.Private, other.Topic = true, "other"
	other.Files[bucket.MetaFile] = bytes.Replace(other.Files[bucket.MetaFile], []byte("cluster.id=C"), []byte("cluster.id=D"), 1)
	l := other.Log("orders-0").Upload(0, 7)
	other.PutManifests()
	_, err := running.polled().find(t.Context(), logAt(0))
	wantErrorText(t, err, `["C" "D"]`, "--cluster")
	running.entry("carts-0/" + backing.SegmentName(0))

	newView(t, bucket.Plain(b), Options{Cluster: "D"}).polled().has(logAt(0), l.Batches(0, 7))
	if names := newView(t, bucket.Plain(b), Options{Topics: config.TopicFilter{"carts"}}).polled().names(".", ""); !slices.Equal(names, []string{"carts-0"}) {
		t.Errorf("got %v", names)
	}
	for want, o := range map[string]Options{
		"choose one with --cluster": {},
		"the store has C, D":        {Cluster: "E"},
		"no topic matches":          {Topics: config.TopicFilter{"none"}},
		"no Iggy volume":            {Volume: "a"},
	} {
		wantErrorText(t, newView(t, bucket.Plain(b), o).refresh(t.Context()), want)
	}
}

func TestCloneIsShownOnRequest(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("clone", 1, 0)
	r.Private, r.Owner.CloneOf = true, "a"
	r.Claim(0)
	l := r.Log("orders-1").Upload(0, 5)
	r.PutManifests()
	v := newView(t, bucket.Plain(b), Options{Volume: "clone"}).polled()
	v.has("orders-1/"+backing.SegmentName(0), l.Batches(0, 5))
	if own, all := v.names(".", ""), newView(t, bucket.Plain(b), Options{}).polled().names(".", ""); len(own) != 1 || len(all) != 0 {
		t.Errorf("got %v with the option, and %v without it", own, all)
	}
}

func TestDeletedTopic(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	old := r.Log("orders-0").Upload(0, 5)
	r.PutManifests()
	_, m := manifestOf(t, b, "a")
	final, err := bucket.EncodeManifest(bucket.FinalManifest{Cluster: catalogtest.Cluster, Removed: time.Now(), Until: time.Now().Add(time.Hour), Manifest: m})
	must(t, err)
	b.Object(bucket.FinalManifestKey(catalogtest.Prefix, "a", old.Markers[0].Incarnation), final, nil)
	r.Topic = "new"
	current := r.Log("orders-0").Upload(0, 3)
	r.PutManifests()
	v := newView(t, bucket.Plain(b), Options{}).polled()
	v.has(logAt(0), current.Batches(0, 3))
	v.has("deleted/"+catalogtest.TopicID+"/"+logAt(0), old.Batches(0, 5))
}

func TestAttachedSegmentHasItsServedBytes(t *testing.T) {
	const shift = 77
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	random := rand.New(rand.NewPCG(1, 1))
	log, _ := shifttest.Segment(random, 0, false, shifttest.Sizes(random, 30, 20000)...)
	r.Log("orders-0").Store(0, 9999, log, map[string][]byte{".txnindex": shifttest.Aborted(5)})
	r.PutManifests()
	key, m := manifestOf(t, b, "a")
	reg := m.Registry[m.Incarnation]
	reg.Shift = shift
	m.Registry[m.Incarnation] = reg
	attached, err := bucket.EncodeManifest(m)
	must(t, err)
	b.Object(key, attached, nil)
	v := newView(t, bucket.Plain(b), Options{}).polled()
	v.has(logAt(0), shifttest.Served(log, shift))
	v.has("orders-0/"+segment.FormatBaseOffset(0)+".txnindex", shifttest.Aborted(shifttest.ProducerID(5, shift)))
}

func TestCompressedAndEncryptedSegment(t *testing.T) {
	b := catalogtest.New(t)
	key, err := codec.NewKey()
	must(t, err)
	always := bucket.NewCompression(bucket.CompressionOptions{Mode: func(string) bucket.Mode { return bucket.CompressAlways }})
	store := bucket.New(b, codec.StaticKeys{key}).WithCompression(always)
	spool, err := os.Open(t.TempDir())
	must(t, err)
	defer spool.Close()
	r := b.Replica("a", 1, 0)
	r.Private = true
	l := r.Log("orders-0")
	log, index, next := segmenttest.Kafka(0, 40, 2, 10000)
	plain, h := l.Store(0, next-1, log, nil), remote.NewHasher(store)
	_, _ = h.Write(log)
	content := remote.Content{
		Log: h.Body(bytes.NewReader(log), plain.Size), Key: key, SpoolDir: int(spool.Fd()),
		Index: &remote.SidecarFile{Suffix: bucket.IndexSuffix, Size: int64(len(index)), R: bytes.NewReader(index)},
	}
	e, err := remote.Encode(t.Context(), store, content.Describe(plain), content)
	must(t, err)
	defer e.Close()
	l.Markers[0] = e.Marker
	if e.Marker.Encoding != remote.Compressed|remote.Encrypted {
		t.Fatalf("the encoding is %d", e.Marker.Encoding)
	}
	for _, body := range e.Bodies {
		must(t, storetest.ErrOf(b.Put(t.Context(), l.Key(e.Marker, body.Suffix), body.Body, objstore.PutOptions{Metadata: remote.Metadata(e.Marker)})))
	}
	r.PutManifests()
	v := newView(t, store, Options{}).polled()
	v.has(logAt(0), log)
	v.has("orders-0/"+segment.FormatBaseOffset(0)+bucket.IndexSuffix, index)
	newView(t, bucket.Plain(b), Options{}).polled().fails(logAt(0), "orders-0: offsets 0 to 79")
}
