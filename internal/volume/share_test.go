package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// replicas returns volumes of one group, with the same segments, on one store.
func replicas(t *testing.T, count, segments int) []*world {
	t.Helper()
	all := make([]*world, count)
	for i := range all {
		w := newWorld(t, segments)
		w.group = "c"
		if i > 0 {
			w.store = all[0].store
		}
		w.reopen()
		all[i] = w
	}
	return all
}

func sharing(w *world) {
	w.group, w.claimsExpire = "c", true
	w.reopen()
}

func uploadFirst(w *world) error { return w.upload("t-0", w.starts[0]) }

func renew(w *world) error {
	return w.v.Renewer.renewReference(w.t.Context(), w.segment("t-0", w.starts[0]).File)
}

// uploadedElsewhere makes another volume of the group upload the first segment.
func uploadedElsewhere(w *world) {
	other := buildWorld(w.t, len(w.starts))
	other.store = w.store
	sharing(other)
	uploaded(other)
}

// prepare runs an upload up to the point where its objects would be PUT.
func (w *world) prepare(p *Partition, s Segment) (*Upload, error) {
	verified, err := w.v.Transfers.Verify(w.t.Context(), p, s)
	if err != nil {
		return nil, err
	}
	if err := verified.FindOrClaim(w.t.Context()); err != nil {
		verified.Close()
		return nil, err
	}
	u, err := verified.Begin()
	if err != nil {
		return nil, err
	}
	if err := u.Reference(w.t.Context(), nil); err != nil {
		defer u.Close()
		return nil, errors.Join(err, u.Abort())
	}
	return u, nil
}

// refs counts the references in a store.
func refs(s *sim.Store) int {
	return len(slices.DeleteFunc(s.Keys(), func(key string) bool { return !strings.HasSuffix(key, ".ref") }))
}

// The store has each segment once. Each volume evicts the segment and reads it back, and the object
// stays until the last volume has deleted the segment.
func TestReplicasShareObjects(t *testing.T) { bubble(t, testReplicasShareObjects) }

func testReplicasShareObjects(t *testing.T) {
	all := replicas(t, 3, 2)
	for _, w := range all {
		w.remote(0)
		if len(w.logObjects()) != 1 {
			t.Fatalf("the store has %v", w.logObjects())
		}
	}
	time.Sleep(time.Second) // a deletion removes only the claims that are older than its notice
	for i, w := range all {
		for _, other := range all[i:] {
			other.wantContent(other.dir("t-0"), name(0), other.logs[0])
		}
		w.do(w.delete(w.dir("t-0"), name(0)))
		w.collectAll()
		if n := len(w.listBacking(".tierfs/tombstones")); n > 0 {
			t.Errorf("volume %d has %d tombstones", i, n)
		}
	}
	for _, key := range all[0].store.Keys() {
		if strings.Contains(key, bucket.SharedDir) {
			t.Errorf("%s is left", key)
		}
	}
}

// The volume that uploads a segment makes 4 PUTs and 2 LISTs. A volume that adopts it makes 1 PUT,
// 2 LISTs and 1 HEAD.
func TestSharedRequests(t *testing.T) { bubble(t, testSharedRequests) }

func testSharedRequests(t *testing.T) {
	all := replicas(t, 2, 2)
	s := all[0].store
	for i, want := range []map[string]int{{"put": 4, "list": 2}, {"put": 1, "list": 2, "head": 1}} {
		before := map[string]int{}
		ops := []string{"put", "get", "head", "delete", "list"}
		for _, op := range ops {
			before[op] = s.Count(op)
		}
		all[i].do(all[i].upload("t-0", 0))
		for _, op := range ops {
			if got := s.Count(op) - before[op]; got != want[op] {
				t.Errorf("volume %d: %d × %s, want %d", i, got, op, want[op])
			}
		}
	}
}

// A replica whose segment differs has an object of its own.
func TestReplicaThatDiffers(t *testing.T) { bubble(t, testReplicaThatDiffers) }

func testReplicaThatDiffers(t *testing.T) {
	all := replicas(t, 2, 2)
	other := otherLog(all[1])
	all[1].write("t-0/"+name(0), other)
	all[1].withoutIndexes()
	all[1].reopen()
	for _, w := range all {
		w.remote(0)
	}
	if len(all[0].logObjects()) != 2 {
		t.Errorf("the store has %v", all[0].logObjects())
	}
	all[0].wantContent(all[0].dir("t-0"), name(0), all[0].logs[0])
	all[1].wantContent(all[1].dir("t-0"), name(0), other)
}

// A volume that uses an object a second time takes a new reference, so the end of the first use
// does not end the second.
func TestReferencedAgain(t *testing.T) { bubble(t, testReferencedAgain) }

func testReferencedAgain(t *testing.T) {
	w := replicas(t, 1, 2)[0]
	w.do(w.upload("t-0", 0))
	first, _ := w.segment("t-0", 0).File.Record()
	w.do(discardUpload(w))
	w.do(w.upload("t-0", 0))
	second, _ := w.segment("t-0", 0).File.Record()
	if first.UploadID != second.UploadID || first.RefID == second.RefID {
		t.Fatalf("first %+v, then %+v", first, second)
	}
	w.collectAll()
	w.do(w.evict("t-0", 0))
	w.reopen()
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
	if n := refs(w.store); n != 1 {
		t.Errorf("%d refs", n)
	}
}

// While another volume uploads the same data, a Verified keeps no descriptors open. It can still
// adopt the object, but cannot start another upload.
func TestClaimedUpload(t *testing.T) { bubble(t, testClaimedUpload) }

func testClaimedUpload(t *testing.T) {
	all := replicas(t, 2, 2)
	verified := make([]*Verified, 2)
	for i, w := range all {
		var err error
		verified[i], err = w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
		w.do(err)
		defer verified[i].Close()
	}
	all[0].do(verified[0].FindOrClaim(t.Context()))
	var claimed *share.ClaimedError
	if err := verified[1].FindOrClaim(t.Context()); !errors.As(err, &claimed) || time.Until(claimed.Until) <= 0 {
		t.Fatalf("%v", err)
	}
	if names := all[1].listBacking(".tierfs/intents"); len(names) > 0 {
		t.Errorf("there are intents: %v", names)
	}
	verified[1].CloseFiles()
	if len(verified[1].u.fds) > 0 {
		t.Error("the verified segment has open descriptors")
	}
	if _, err := verified[1].Begin(); err == nil {
		t.Error("an upload without descriptors begins")
	}
	all[0].do(all[0].upload("t-0", 0))
	all[1].do(verified[1].FindOrClaim(t.Context()))
	u, err := verified[1].Begin()
	all[1].do(err)
	all[1].do(u.Reference(t.Context(), nil))
	if len(u.Objects) > 0 {
		t.Errorf("%d objects are to be put", len(u.Objects))
	}
	all[1].do(u.Commit())
	all[1].do(all[1].evict("t-0", 0))
	all[1].wantContent(all[1].dir("t-0"), name(0), all[1].logs[0])
}

// An object that does not match its metadata, or that fails the configured verification, is not
// adopted. The segment is uploaded again, and only the original uploader references the bad object.
func TestUnfitObject(t *testing.T) { bubble(t, testUnfitObject) }

func testUnfitObject(t *testing.T) {
	all := replicas(t, 2, 2)
	all[0].do(all[0].upload("t-0", 0))
	w := all[1]
	w.claimsExpire = true
	w.reopen()
	verified, err := w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
	w.do(err)
	w.do(verified.FindOrClaim(t.Context()))
	u, err := verified.Begin()
	w.do(err)
	defer u.Close()
	w.do(u.Reference(t.Context(), func(context.Context, UploadObject) error { return objstore.ErrChecksum }))
	if len(u.Objects) != 2 {
		t.Fatalf("%d objects are to be put", len(u.Objects))
	}
	for _, o := range u.Objects {
		w.do(storetest.ErrOf(w.store.Put(t.Context(), o.Key, o.Body, objstore.PutOptions{Metadata: o.Metadata})))
	}
	w.do(u.Commit())
	if n := len(w.v.Deletions.Pending()); n != 1 {
		t.Errorf("%d tombstones", n)
	}
	w.collectAll()
	if len(w.logObjects()) != 2 || refs(w.store) != 2 {
		t.Errorf("the store has %v", w.store.Keys())
	}
}

// Before the first shared marker is written, the registry records where the shared objects are.
func TestFirstSharedMarker(t *testing.T) { bubble(t, testFirstSharedMarker) }

func testFirstSharedMarker(t *testing.T) {
	w := replicas(t, 1, 3)[0]
	w.do(w.uploadPrivately(w.starts[1]))
	w.step = func(s string) {
		if s == "upload:intent" {
			var reg bucket.Registration
			inc := w.partition("t-0").state.Incarnation
			if err := backing.ReadJSON(w.v.Disk.Partitions, inc, &reg); err != nil || reg.Shared != "p/_shared/c/t-0" {
				t.Errorf("the registry has %+v, %v", reg, err)
			}
		}
	}
	w.remote(0)
	w.group = ""
	w.reopen() // shared objects stay readable when sharing is off
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}

// uploadPrivately uploads a segment without sharing it.
func (w *world) uploadPrivately(start uint64) error {
	group := w.v.Member.Sharing
	w.v.Member.Sharing = membership.Sharing{}
	defer func() { w.v.Member.Sharing = group }()
	return w.upload("t-0", start)
}

// A segment that fails verification is not shared.
func TestUnverifiedSegmentIsNotShared(t *testing.T) { bubble(t, testUnverifiedSegmentIsNotShared) }

func testUnverifiedSegmentIsNotShared(t *testing.T) {
	w := unverifiedWorld(t, damages["torn"])
	w.group = "c"
	w.reopen()
	w.do(w.upload("t-0", 0))
	if rec, _ := w.segment("t-0", 0).File.Record(); rec.Flags&(marker.FlagBlockChecksums|marker.FlagShared) != marker.FlagBlockChecksums {
		t.Errorf("%+v", rec)
	}
	if b, err := w.content(w.dir("t-0"), name(0)); err != nil || !bytes.Equal(b, w.logs[0]) {
		t.Error(err)
	}
}

// Decommissioning a volume does not wait, and deletes no object that other volumes use.
func TestSharingVolumeLeaves(t *testing.T) { bubble(t, testSharingVolumeLeaves) }

func testSharingVolumeLeaves(t *testing.T) {
	all := replicas(t, 2, 3)
	for _, w := range all {
		w.tune = func(o *Options) { o.Share.Wait = time.Hour }
		w.reopen()
		w.do(w.v.Owner.Check(t.Context()))
	}
	w := all[0]
	w.do(w.uploadPrivately(w.starts[1]))
	w.remote(0)
	all[1].remote(0)
	w.do(turnTieringOff(w))
	w.do(w.v.Transfers.DiscardUpload(w.segment("t-0", w.starts[1]).File))
	_, err := all[1].v.Member.Announce(t.Context())
	w.do(err)
	gone, err := w.v.Decommission(t.Context())
	if !gone || err != nil {
		t.Fatalf("%v, %v", gone, err)
	}
	all[1].wantContent(all[1].dir("t-0"), name(0), all[1].logs[0])
	if refs(w.store) != 1 || len(w.logObjects()) != 1 {
		t.Errorf("the store has %v", w.store.Keys())
	}
}

// A follower's index has different entries than that of the replica that uploaded the segment.
// Reads still use it, without a request to the store.
func TestOwnIndexOfAdopted(t *testing.T) { bubble(t, testOwnIndexOfAdopted) }

func testOwnIndexOfAdopted(t *testing.T) {
	all := replicas(t, 2, 2)
	w := all[1]
	index := "t-0/" + strings.TrimSuffix(name(0), ".log") + ".index"
	raw, err := os.ReadFile(filepath.Join(w.path, index))
	w.do(err)
	w.write(index, raw[:len(raw)/16*8])
	w.reopen()
	for _, w := range all {
		w.do(w.upload("t-0", 0))
	}
	rec, _ := w.segment("t-0", 0).File.Record()
	if rec.IndexSize != int64(len(raw)) {
		t.Fatalf("the object has an index of %d bytes", rec.IndexSize)
	}
	before := w.store.Count("get")
	starts, err := w.v.reader.Boundaries(t.Context(), rec, reader.Sidecars{Dir: w.dir("t-0").Handle, Name: name(0), OK: true}, segment.Kafka)
	if err != nil || len(starts) == 0 || w.store.Count("get") != before {
		t.Errorf("%d boundaries, %d requests, %v", len(starts), w.store.Count("get")-before, err)
	}
}

// Two partitions with the same name in keys do not share a segment that happens to be identical,
// because its sidecar object and its metadata describe only one of them.
func TestTruncatedNamesDoNotShare(t *testing.T) { bubble(t, testTruncatedNamesDoNotShare) }

func testTruncatedNamesDoNotShare(t *testing.T) {
	all, topic := replicas(t, 2, 2), strings.Repeat("t", 249)
	names := []string{topic + "-0", topic + "-1"}
	for _, w := range all {
		w.close()
		for _, name := range names {
			w.do(os.CopyFS(filepath.Join(w.path, name), os.DirFS(filepath.Join(w.path, "t-0"))))
		}
		for _, file := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
			w.write(file, []byte("0\n2\n"+topic+" 0 1000000\n"+topic+" 1 1000000\n"))
		}
		w.open()
		for _, name := range names {
			w.do(w.upload(name, 0))
		}
	}
	var got []string
	for _, key := range all[0].logObjects() {
		info, err := all[0].store.Head(t.Context(), key)
		all[0].do(err)
		got = append(got, info.Metadata[bucket.PartitionNameKey])
	}
	slices.Sort(got)
	if !slices.Equal(got, names) {
		t.Errorf("the store has uploads of %q", got)
	}
}
