//go:build system

package attached

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

// eachTarget runs a test on a volume that has attached the topic: in another cluster under another
// name, and in the source's cluster under the source's name.
func eachTarget(t *testing.T, test func(w *world, b *broker, name string)) {
	for cluster, name := range map[string]string{"d": "u-0", "c": "t-0"} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			b := w.broker("new", cluster)
			b.attach(name)
			b.WriteManifests()
			test(w, b, name)
		})
	}
}

// delete removes the objects whose keys contain all the parts.
func (w *world) delete(parts ...string) {
	w.must(w.store.Delete(w.Context(), slices.DeleteFunc(w.store.Keys(), func(key string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(key, part) })
	})...))
}

func (b *broker) rehydrate(name string) {
	_, all := b.segments(name)
	for _, s := range all {
		b.w.must(b.Transfers.Rehydrate(b.w.Context(), s.File))
	}
}

func (b *broker) wantNoFindings(repair bool) {
	b.w.Helper()
	if found := b.check(repair); len(found) > 0 {
		b.w.Fatalf("%+v", found)
	}
}

func TestRehydrateAndEvictAgain(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		b.serves(name, shift)
		b.wantNoFindings(false)
		b.rehydrate(name)
		b.serves(name, shift)
		b.wantNoFindings(false)
		b.Close()
		// Segment 0 has an interrupted eviction, and segment 60 a changed leader epoch, which no
		// CRC covers.
		first := filepath.Join(b.Dir, name, backing.SegmentName(0))
		w.must(os.Rename(first, filepath.Join(b.Dir, name, backing.RemoteName(backing.SegmentName(0)))))
		changed := w.served(2, shift)
		changed[15] = 1
		b.WriteFile(name+"/"+backing.SegmentName(60), changed)
		b.open()
		if found := b.check(false); len(found) != 1 || found[0].Kind != check.ChecksumMismatch {
			w.Errorf("%+v", found)
		}
		p, all := b.segments(name)
		for i, s := range all {
			if err := b.Transfers.Evict(w.Context(), p, s); s.State != volume.Uploaded || (err == nil) != (i < 2) {
				w.Errorf("segment %d was %v, and its eviction returns %v", i, s.State, err)
			}
		}
		b.WriteFile(name+"/"+backing.SegmentName(60), w.served(2, shift))
		b.serves(name, shift)
	})
}

// A local segment whose object is lost is uploaded as it is served, and is not shifted again.
func TestUploadAgainAfterLoss(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		b.rehydrate(name)
		w.delete("_shared/c/t-0/00000000000000000000-")
		b.wantNoFindings(true)
		b.open()
		b.upload(name)
		b.WriteManifests()
		p, all := b.segments(name)
		w.must(b.Transfers.Evict(w.Context(), p, all[0]))
		b.serves(name, shift)
		w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
	})
}

func TestReadFallsBackToAnotherCopy(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, all := w.old.segments("t-0")
		stem := bucket.Stem(w.old.Sweeper.View().Registry()[all[0].Record.Incarnation].Stem(all[0].Record))
		w.store.Corrupt(stem.Log(), func(b []byte) []byte { b[100] ^= 1; return b })
		w.old.wantNoFindings(true)
		w.old.open()
		w.old.upload("t-0")
		w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
		b.serves(name, shift)
		b.wantNoFindings(true)
		b.open()
		b.rehydrate(name)
		b.serves(name, shift)
	})
}

func TestLogsStaySeparate(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		original := w.log(catalog.Partition{Name: "t-0", TopicID: oldID}, 0)
		if len(original.Running) != 1 || len(original.Findings()) > 0 {
			w.Errorf("the original has %d replicas: %v", len(original.Running), original.Findings())
		}
		w.broker("copied", b.cluster).replicate(name, newID, shift)
		l := w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
		if epochs := string(l.Kafka().Files()[bucket.LeaderEpochFile]); epochs != "0\n1\n0 0\n" || len(l.Segments[0].Copies) != 2 || len(l.Findings()) > 0 {
			w.Errorf("epochs %q, %d copies, %v", epochs, len(l.Segments[0].Copies), l.Findings())
		}
		w.delete(l.Segments[0].Copies[0].Registration.Stem(l.Segments[0].Copies[0].Marker))
		w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
	})
}

// The source's volume is gone, and a new replica is empty. The source may have deleted the records.
func TestOnlyAnAttachedTopicKeepsTheSource(t *testing.T) {
	w := newWorld(t)
	w.broker("new", "other").attach("u-0")
	uploads := w.log(catalog.Partition{Name: "t-0", TopicID: oldID}, 0).Segments
	for _, s := range uploads {
		c := s.Copies[0]
		w.must(w.store.Delete(t.Context(), bucket.Stem(c.Registration.Stem(c.Marker)).Ref(c.Marker.RefID)))
	}
	for _, key := range w.store.Keys() {
		if strings.HasPrefix(key, prefix+"/old/") {
			w.must(w.store.Delete(t.Context(), key))
		}
	}
	empty := w.disk("empty", "c")
	empty.WriteFile("meta.properties", []byte("version=1\ncluster.id=c\nnode.id=2\n"))
	empty.WriteFile("t-0/00000000000000000000.log", nil)
	empty.WriteFile("t-0/"+bucket.TopicFile, topicFiles(oldID, 0)[bucket.TopicFile])
	empty.open()
	empty.WriteManifests()
	findings := w.log(catalog.Partition{Name: "t-0", TopicID: oldID}, 0).Findings()
	if len(findings) != 1 || findings[0].Kind != catalog.UnknownStart || findings[0].To != uploads[len(uploads)-1].End {
		t.Errorf("the findings are %v", findings)
	}
}

// Before its first manifest, the store has only the references of an attached partition.
func TestReferencesAloneMakeNoReplica(t *testing.T) {
	w := newWorld(t)
	w.broker("new", "c").attach("t-0")
	c := w.catalog()
	if names, _, err := c.Partitions(t.Context(), c.Volume("new")); len(names) > 0 || err != nil {
		t.Errorf("%v, %v", names, err)
	}
}

func TestRestoreKeepsTheShift(t *testing.T) {
	eachTarget(t, func(w *world, lost *broker, name string) {
		lost.Close()
		b := w.disk(lost.name, lost.cluster)
		w.must(b.restore())
		b.open()
		b.serves(name, shift)
		b.WriteManifests()
		w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
	})
}

// No manifest has the incarnations of the first run when the second one begins.
func TestRepeatedRestoreOfOlderState(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		b.Close()
		w.must(os.RemoveAll(filepath.Join(b.Dir, name)))
		for range 2 {
			_, err := restore.Run(w.Context(), restore.Options{
				Root: b.Root, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Volume: b.name,
				Explicit: true, BrokerOnly: true, TakeOver: true, Older: true,
			})
			w.must(err)
		}
		b.open()
		b.serves(name, shift)
	})
}

func TestVolumeWithOriginalAndClone(t *testing.T) {
	w := newWorld(t)
	p, all := w.old.segments("t-0")
	for _, s := range all {
		w.must(w.old.Transfers.Evict(t.Context(), p, s))
	}
	w.old.attach("u-0")
	w.old.WriteManifests()
	w.old.serves("t-0", 0)
	w.old.serves("u-0", shift)
	w.old.serves("t-0", 0)
	c := w.catalog()
	for _, name := range []string{"t-0", "u-0"} {
		l, err := c.OpenLog(t.Context(), catalog.Partition{Name: name, Volume: c.Volume("old")})
		w.must(err)
		if refs := l.Own().Releasable(); len(refs) != numSegments {
			t.Errorf("a restore of %s would release %d references", name, len(refs))
		}
	}
}

func TestLostStateKeepsTheShift(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		eachTarget(t, func(w *world, b *broker, name string) {
			b.Close()
			w.must(os.RemoveAll(filepath.Join(b.Dir, backing.StateDir)))
			if !manifests {
				w.delete("/new/", "manifest-")
			}
			if err := b.restore(); err != nil && !manifests {
				return // nothing says where the objects are
			} else if err != nil {
				w.Fatal(err)
			}
			b.open()
			b.serves(name, shift)
		})
	}
}

func TestRepairKeepsTheShift(t *testing.T) {
	eachTarget(t, func(w *world, b *broker, name string) {
		_, all := b.segments(name)
		b.Close()
		b.WriteFile(".tierfs/partitions/"+all[0].Record.Incarnation.String(), []byte("damaged"))
		b.WriteFile(name+"/"+backing.RemoteName(backing.SegmentName(30)), make([]byte, 128))
		for _, suffix := range []string{".index", ".txnindex"} {
			w.must(os.Remove(filepath.Join(b.Dir, name, "00000000000000000060"+suffix)))
		}
		b.wantNoFindings(true)
		b.open()
		b.serves(name, shift)
	})
}

func TestSeedKeepsTheShift(t *testing.T) {
	eachTarget(t, func(w *world, first *broker, name string) {
		b := w.broker("seeded", first.cluster)
		b.OpenLockFile()
		found, err := replicaseed.Find(w.Context(), replicaseed.FindOptions{
			Volume: b.Volume, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, TopicIDs: map[string]string{name[:1]: newID},
		}, []string{name})
		w.must(err)
		w.must(found[0].Seed(w.Context(), b.Volume, nil))
		b.serves(name, shift)
		b.WriteManifests()
		first.Close()
		w.delete("/new/")
		w.log(catalog.Partition{Name: name, TopicID: newID}, shift)
	})
}

func TestWarmReadsAllocateNothing(t *testing.T) {
	b := newWorld(t).broker("new", "d")
	b.attach("u-0")
	b.serves("u-0", shift)
	_, all := b.segments("u-0")
	ctx, p := t.Context(), make([]byte, 4096)
	if n := testing.AllocsPerRun(1000, func() { _, _ = all[0].File.ReadLocation().ReadAt(ctx, p, 100) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// An attach copies private objects. The copies have the source's topic id, but do not make the
// volume a replica of the source.
func TestPrivateCopiesKeepTheShift(t *testing.T) {
	w := newWorld(t)
	l := w.log(catalog.Partition{Name: "t-0", TopicID: oldID}, 0)
	b := w.broker("new", "c")
	b.Close()
	inc := marker.NewIncarnation()
	reg := bucket.Registration{Prefix: bucket.PartitionKey(prefix, b.name, "t-0", inc), Path: "t-0", Shift: shift}
	m := &bucket.Manifest{Path: "t-0", Layout: layout.Kafka, Incarnation: marker.NewIncarnation().String(), Next: l.Next, Files: topicFiles(newID, 0)}
	for _, s := range l.Segments {
		from := remote.Of(*s.Copies[0].Registration, s.Copies[0].Marker)
		rec := from.Marker
		rec.Flags, rec.RefID, rec.Incarnation = marker.FlagSidecar, 0, inc
		to := remote.Of(reg, rec)
		metadata := to.Metadata()
		metadata[layout.TopicIDKey], m.Records = oldID, append(m.Records, rec)
		for _, suffix := range []string{bucket.SidecarSuffix, bucket.LogSuffix} {
			content, _ := w.store.Bytes(from.Stem + suffix)
			w.must(storetest.ErrOf(w.store.Put(t.Context(), to.Stem+suffix, objstore.BytesBody(content), objstore.PutOptions{Metadata: metadata})))
		}
	}
	w.must(seed.Partition(t.Context(), m, seed.Options{Parent: b.Root, UID: os.Getuid(), GID: os.Getgid(), Sidecars: w.servedSidecars}))
	c := w.catalog()
	if names, _, err := c.Partitions(t.Context(), c.Volume("new")); len(names) > 0 || err != nil {
		t.Errorf("%v, %v", names, err)
	}
	w.must(os.RemoveAll(filepath.Join(b.Dir, backing.StateDir)))
	w.must(b.restore())
	b.open()
	b.serves("t-0", shift)
	b.WriteManifests()
	w.log(catalog.Partition{Name: "t-0", TopicID: newID}, shift)
	if m, _, err := b.Manifest(); err != nil || !m.AttachedCopies {
		t.Errorf("tierfs 0.2.0 would accept the volume manifest: %v", err)
	}
}
