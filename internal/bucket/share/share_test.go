package share

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// All volumes in these tests have this segment.
var (
	content = []byte("a segment")
	digest  = xxh3.Hash128(content).Bytes()
	folder  = bucket.FolderOf(bucket.GroupDir("p", "cluster")+"/t-0", 42, digest)
)

func fits(size int64) bool { return size == int64(len(content)) }

func mismatch(info objstore.Info) string {
	if !fits(info.Size) {
		return "has another size"
	}
	return ""
}

// volume is a test volume with at most one marker.
type volume struct {
	*Group
	upload marker.UploadID // 0 if there is no marker
	refID  marker.RefID
	unfit  []marker.UploadID
	folder bucket.Folder
}

func newVolume(s *bucket.Bucket, name string) *volume {
	return &volume{Group: &Group{Store: s, Volume: name}, folder: folder}
}

// store uploads or adopts the volume's segment.
func (v *volume) store(ctx context.Context) error {
	id, err := v.FindOrClaim(ctx, v.folder, v.unfit...)
	if err != nil {
		return err
	}
	refID := marker.NewRefID()
	if id != 0 {
		_, err = v.Adopt(ctx, v.folder.Upload(id), refID, mismatch)
	} else {
		id = marker.NewUploadID()
		err = v.uploadAs(ctx, v.folder.Upload(id), refID, true)
	}
	if err == nil {
		v.upload, v.refID = id, refID
	} else {
		v.unfit = append(v.unfit, id)
	}
	return err
}

func (v *volume) uploadAs(ctx context.Context, s bucket.Stem, refID marker.RefID, sidecar bool) error {
	if err := v.PutRef(ctx, s, refID); err != nil {
		return err
	}
	if sidecar {
		if _, err := v.Store.Put(ctx, s.Sidecar(), objstore.BytesBody([]byte("side")), objstore.PutOptions{}); err != nil {
			return err
		}
	}
	return storetest.ErrOf(v.Store.Put(ctx, s.Log(), objstore.BytesBody(content), objstore.PutOptions{}))
}

// release drops the marker, and waits until the release has finished.
func (v *volume) release(ctx context.Context) error {
	r := Release{Upload: v.folder.Upload(v.upload), RefID: v.refID}
	v.upload, v.refID = 0, 0
	for {
		again, err := v.Release(ctx, &r)
		if err != nil || again.IsZero() {
			return err
		}
		time.Sleep(time.Until(again))
	}
}

// ParseKey parses the keys that the package writes, and rejects all others.
func TestParseKey(t *testing.T) {
	s := folder.Upload(0xaa)
	dir := bucket.GroupDir("p", "cluster")
	for key, want := range map[string]bucket.SharedObject{
		s.Log():                     {Kind: bucket.KindLog, Upload: 0xaa},
		s.Sidecar():                 {Kind: bucket.KindSidecar, Upload: 0xaa},
		s.Ref(0xbb):                 {Kind: bucket.KindRef, Upload: 0xaa, RefID: 0xbb},
		s.Notice(0xcc):              {Kind: bucket.KindDeletionNotice, Upload: 0xaa},
		string(folder) + "/claim.7": {Kind: bucket.KindClaim, Number: 7},
	} {
		want.Partition, want.Start, want.Digest, want.Folder = "t-0", 42, digest, folder
		if got, ok := bucket.ParseSharedKey(dir, key); !ok || got != want {
			t.Errorf("%s: %+v, %v, want %+v", key, got, ok, want)
		}
		if _, ok := bucket.ParseSharedKey(dir+"2", key); ok {
			t.Errorf("%s is taken for one of another group", key)
		}
	}
	for _, key := range []string{
		dir + "/x", string(folder), string(folder) + "/x.log", string(folder) + "/claim.0", string(folder) + "/claim.x", s.Log() + "x", string(s) + ".1.ref",
		string(s) + "..ref", dir + "/00000000000000000042-00000000000000aa/00000000000000aa.log",
	} {
		if k, ok := bucket.ParseSharedKey(dir, key); ok {
			t.Errorf("%s: %+v", key, k)
		}
	}
}

// Three volumes share one object. The last release deletes it, and leaves nothing behind.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		var all []*volume
		for _, name := range []string{"a", "b", "c"} {
			v := newVolume(bucket.Plain(s), name)
			if err := v.store(t.Context()); err != nil {
				t.Fatal(err)
			}
			all = append(all, v)
		}
		if n := count(s, ".log"); n != 1 {
			t.Fatalf("%d objects: %v", n, s.Keys())
		}
		for i, v := range all {
			if n := count(s, ".log"); n != 1 {
				t.Fatalf("the object is gone after %d releases", i)
			}
			time.Sleep(time.Hour)
			if err := v.release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if keys := s.Keys(); len(keys) > 0 {
			t.Errorf("left: %v", keys)
		}
	})
}

// The concurrent deletion of two copies of a segment leaves no claim, although each deletion sees
// the other copy.
func TestConcurrentDeletionOfTwoCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
		deletions := &Deletions{Group: a.Group}
		for _, v := range []*volume{a, b} {
			if err := v.store(t.Context()); err != nil {
				t.Fatal(err)
			}
			deletions.Add(Release{Upload: folder.Upload(v.upload), RefID: v.refID})
			b.unfit = append(b.unfit, v.upload)
			time.Sleep(time.Hour)
		}
		if deleted, err := deletions.Finish(t.Context(), func(int, time.Time) {}); deleted != 2 || err != nil {
			t.Fatalf("%d copies were deleted: %v", deleted, err)
		}
		if keys := s.Keys(); len(keys) > 0 {
			t.Errorf("left: %v", keys)
		}
	})
}

// While one volume uploads, another waits. It waits for one claim TTL if the upload never finishes.
func TestClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
		if id, err := a.FindOrClaim(t.Context(), folder); id != 0 || err != nil {
			t.Fatal(id, err)
		}
		time.Sleep(time.Minute)
		_, err := b.FindOrClaim(t.Context(), folder)
		var claimed *ClaimedError
		if !errors.As(err, &claimed) || time.Until(claimed.Until) != 4*time.Minute {
			t.Fatalf("%v", err)
		}
		if id, err := a.FindOrClaim(t.Context(), folder); id != 0 || err != nil {
			t.Errorf("the claim blocks its own volume: %v, %v", id, err)
		}
		time.Sleep(4 * time.Minute)
		if id, err := b.FindOrClaim(t.Context(), folder); id != 0 || err != nil {
			t.Errorf("a claim that is over counts: %v, %v", id, err)
		}
		if !errors.As(func() error { _, err := a.FindOrClaim(t.Context(), folder); return err }(), &claimed) {
			t.Error("two have a claim at once")
		}
	})
}

// A restarted volume recognizes its own earlier claim, and does not take over the claims of other
// volumes.
func TestClaimAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		if _, err := newVolume(bucket.Plain(s), "a").FindOrClaim(t.Context(), folder); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if _, err := newVolume(bucket.Plain(s), "b").FindOrClaim(t.Context(), folder); !errors.Is(err, ErrClaimed) {
			t.Errorf("another volume has the claim: %v", err)
		}
		a := newVolume(bucket.Plain(s), "a")
		for range 2 {
			if id, err := a.FindOrClaim(t.Context(), folder); id != 0 || err != nil {
				t.Errorf("%v, %v", id, err)
			}
		}
		if n := s.Count("get"); n != 2 {
			t.Errorf("%d requests to read whose the claim is", n)
		}
	})
}

func TestReleaseClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
		const partition = "p/_shared/c/t-0"
		folder := bucket.FolderOf(partition, 7, marker.Digest{1})
		claim := func(g *volume, want error) {
			t.Helper()
			if _, err := g.FindOrClaim(t.Context(), folder); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		release := func(g *volume, start uint64) {
			t.Helper()
			if err := g.ReleaseClaim(t.Context(), partition, start); err != nil {
				t.Fatal(err)
			}
		}

		claim(a, nil)
		release(a, 8)
		release(b, 7)
		claim(b, ErrClaimed)

		time.Sleep(time.Second)
		release(a, 7)
		claim(b, nil)
		release(a, 7) // the new claim has the same key
		claim(a, ErrClaimed)
	})
}

func count(s *sim.Store, suffix string) int {
	return len(slices.DeleteFunc(s.Keys(), func(key string) bool { return !strings.HasSuffix(key, suffix) }))
}
