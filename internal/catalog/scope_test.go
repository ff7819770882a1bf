package catalog_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
)

func scopedTo(s *bucket.Bucket, names ...string) catalog.Options {
	return catalog.Options{Store: s, Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix, Scope: catalog.OfPartitions(names...)}
}

// A partition outside the scope is an error, and never an empty log.
func TestQueryOutsideTheScope(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("t-0").Upload(0, 10).Tail(10, 15)
	r.Log("u-0").Upload(0, 10)
	r.PutManifests()
	r.Backup()
	c, err := catalog.Open(t.Context(), scopedTo(bucket.Plain(b), "t-0"))
	if err != nil {
		t.Fatal(err)
	}
	if l, err := c.OpenLog(t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: "t-0"}}); err != nil || l.End() != 15 {
		t.Errorf("t-0 is %+v, %v", l, err)
	}
	if _, err := c.OpenLog(t.Context(), catalog.Partition{Name: "u-0"}); err == nil {
		t.Error("the query for u-0 has succeeded")
	}
	if got := c.OmittedTopics(catalogtest.Cluster); !slices.Equal(got, []string{"u"}) {
		t.Errorf("the omitted topics are %v", got)
	}
	if got := c.OmittedTopics("another"); len(got) > 0 {
		t.Errorf("the omitted topics of another cluster are %v", got)
	}
}

func TestOpenReplicasSkipsOnlyUnrelatedVolumes(t *testing.T) {
	b := catalogtest.New(t)
	truncate := func(content []byte) []byte { return content[:len(content)-4] }
	listing := func(path string) func(*catalogtest.Replica) {
		return func(r *catalogtest.Replica) {
			r.Log(path)
			r.PutManifests()
		}
	}
	cases := map[string]func(r *catalogtest.Replica){
		"unrelated":      listing("t-10"),
		"listed":         listing("t-1"),
		"future":         listing("t-1." + strings.Repeat("a", 32) + "-future"),
		"twin-of-listed": listing("t-10"),
		"clone": func(r *catalogtest.Replica) {
			r.Owner.CloneOf = "original"
			r.Claim(0)
		},
		"indexed": func(r *catalogtest.Replica) {
			r.Log("t-1")
			r.Backup()
		},
		"damaged-manifest": func(r *catalogtest.Replica) {
			b.Corrupt(bucket.VolumeManifestKey(catalogtest.Prefix, r.Name), truncate)
		},
		"damaged-owner": func(r *catalogtest.Replica) { b.Corrupt(bucket.OwnerKey(catalogtest.Prefix, r.Name), truncate) },
		"damaged-index": func(r *catalogtest.Replica) {
			index, _ := r.Backup()
			b.Corrupt(index, truncate)
		},
		"old-manifest": func(r *catalogtest.Replica) {
			content, _ := bucket.EncodeManifest(bucket.VolumeManifest{Volume: r.Owner.Volume})
			b.Object(bucket.VolumeManifestKey(catalogtest.Prefix, r.Name), content, nil)
		},
	}
	names := slices.Sorted(maps.Keys(cases))
	for name, change := range cases {
		r := b.Replica(name, slices.Index(names, strings.TrimPrefix(name, "twin-of-")), 0)
		listing("other-0")(r)
		r.Backup()
		change(r)
	}
	c, err := catalog.OpenReplicas(t.Context(), scopedTo(bucket.Plain(b), "t-1"))
	if err != nil {
		t.Fatal(err)
	}
	for name := range cases {
		if read := slices.Contains(c.Volumes(), c.Volume(name)); read != (name != "unrelated") {
			t.Errorf("the volume %s was read: %t", name, read)
		}
	}
	if v := c.Volume("unrelated"); v.Cluster != catalogtest.Cluster {
		t.Errorf("the skipped volume is %+v", v)
	}
}

func TestLargeManifestsAreReadOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		for _, name := range []string{"a", "b"} {
			b.Object(bucket.VolumeManifestKey(catalogtest.Prefix, name), make([]byte, 5<<20), nil)
		}
		var reading atomic.Int64
		b.SetHook(func(_ context.Context, op, _ string) error {
			if op != "get" {
				return nil
			}
			if reading.Add(1) > 1 {
				t.Error("both manifests are being read")
			}
			time.Sleep(time.Second)
			reading.Add(-1)
			return nil
		})
		if c, err := catalog.Open(t.Context(), scopedTo(bucket.Plain(b))); err != nil || len(c.Volume("b").Findings) != 1 {
			t.Errorf("the damaged manifest is not reported, or: %v", err)
		}
	})
}

// emptyDirectory lists a directory without keys, as a store on a file system can.
type emptyDirectory struct{ objstore.Store }

func (s emptyDirectory) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if prefix == catalogtest.Prefix+"/" {
		return objstore.Page{Objects: []objstore.Info{{Key: prefix + "gone/"}}}, nil
	}
	return s.Store.List(ctx, prefix, after, opts)
}

func TestEmptyDirectoryIsNoVolume(t *testing.T) {
	c, err := catalog.Open(t.Context(), scopedTo(bucket.Plain(emptyDirectory{catalogtest.New(t)})))
	if err != nil || c.Volume("gone") != nil {
		t.Errorf("the directory is a volume, or: %v", err)
	}
}
