//go:build system

package deleted

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/volume"
)

// A deleted topic outlasts restarts, orphan sweeps, a repair and a new topic of its name. It does
// not have the records that were deleted before, and is gone after the period.
func TestKeptForThePeriod(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		all := w.replicas("a", "b")
		a, b := all[0], all[1]
		w.want("old exists 0-30")
		deleted := time.Now()
		for _, one := range all {
			one.deleteSegment(0)
			one.checkpoint(bucket.LogStartFile, 13)
			one.remove()
		}
		w.after(time.Second)
		w.want("old deleted 13-30") // before the next manifests
		topics, _, err := w.catalog().Topics(t.Context())
		w.must(err)
		if !topics[0].Deleted.Equal(deleted) || !topics[0].KeptUntil.Equal(deleted.Add(period)) {
			t.Errorf("deleted at %v and kept until %v, want %v and %v later", topics[0].Deleted, topics[0].KeptUntil, deleted, period)
		}
		w.after(settle)
		if left := w.keys("/" + segment.FormatBaseOffset(0)); len(left) > 0 {
			t.Errorf("the segment that retention deleted is kept: %q", left)
		}
		if pending := a.loops.Status().Tombstones; pending != 0 {
			t.Errorf("status shows %d pending deletions", pending)
		}

		b.kill()
		b.repair()
		b.mount()
		a.kill()
		a.write(bucket.LogStartFile, "0\n0\n")
		a.fill(newID, 0, 20, "0 0")
		a.mount()
		w.after(period - 2*settle)
		w.want("new exists 0-20", "old deleted 13-30")

		a.keep = -1
		a.remount()
		a.remove()
		w.after(3 * settle)
		w.want()
		w.wantNothing()
	})
}

func (b *broker) repair() {
	b.t.Helper()
	rules, err := layout.Find(layout.Kafka, 0)
	b.must(err)
	_, err = check.Repair(b.t.Context(), check.RepairOptions{
		Options: check.Options{
			Root: b.Root, Store: bucket.Plain(b.store), Rules: rules, Progress: func(check.Progress) {},
			Report: func(f check.Finding) { b.t.Errorf("check: %s %s", f.Path, f.Problem) },
		},
		Prefix: prefix, Repaired: func(file, done string) { b.t.Errorf("repaired %s: %s", file, done) },
	})
	b.must(err)
}

// The topic is deleted during an outage, before any manifest names its last upload, and before the
// broker has written the offset of a DeleteRecords call to its checkpoint.
func TestExactlyAsOfTheDeletion(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.replicas("a")[0]
		a.kill()
		a.fill(oldID, 30, 40, "0 0")
		a.mount()
		w.after(30 * time.Second)
		a.checkpoint(bucket.LogStartFile, 3)
		a.epochs("0 25")
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		a.remove()
		w.after(settle)
		a.remount()
		w.store.SetHook(nil)
		w.after(2 * settle)
		w.want("old deleted 25-40")
		if left := w.keys("/" + segment.FormatBaseOffset(10)); len(left) > 0 {
			t.Errorf("a segment below the log start is kept: %q", left)
		}
	})
}

// The log cleaner has just deleted a segment whose replacement is not uploaded. The last consistent
// version of the log is kept, even if a newer manifest is stored while the final one is persisted.
func TestCompactedTopicDuringASwap(t *testing.T) {
	test := func(t *testing.T, w *world, overtaken bool) {
		a, name := w.broker("a", 1), backing.SegmentName(10)
		a.compacted = true
		a.step = func(step string) {
			if step == "keep:save" && overtaken {
				overtaken = false
				a.In(partition, func(d volume.Dir) { w.must(a.volume.Namespace.Unlink(d, name+".swap")) })
				w.after(settle)
			}
		}
		a.fill(oldID, 0, 30, "0 0")
		a.mount()
		w.after(settle)
		a.In(partition, func(d volume.Dir) {
			fd, e, err := a.volume.Namespace.Create(d, name+".cleaned", os.O_RDWR, 0o644)
			w.must(err)
			w.must(unix.Close(fd))
			e.File.Release()
			w.must(a.volume.Namespace.Rename(d, name+".cleaned", d, name+".swap", 0))
		})
		a.deleteSegment(10)
		w.after(settle)
		a.remove()
		w.after(2 * settle)
		w.want("old deleted 0-30")
		w.after(period)
		w.wantNothing()
	}
	eachMode(t, func(t *testing.T, w *world) { test(t, w, false) })
	t.Run("overtaken", func(t *testing.T) { bubble(t, false, func(t *testing.T, w *world) { test(t, w, true) }) })
}

// The leader epochs also begin late if an operator once deleted their file.
// A recent election makes the file newer than the checkpoint, but does not move its first offset.
func TestOldEpochsDoNotRaiseTheLogStart(t *testing.T) {
	for name, election := range map[string]bool{"unchanged": false, "recent election": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.replicas("a")[0]
				a.epochs("0 25")
				a.write(bucket.LogStartFile, "0\n0\n")
				w.must(os.Chtimes(filepath.Join(a.Dir, partition, bucket.LeaderEpochFile), time.Unix(1, 0), time.Unix(1, 0)))
				if election {
					a.remount()
					w.after(settle)
					a.epochs("0 25", "1 30")
				}
				a.remove()
				w.after(settle)
				w.want("old deleted 0-30")
			})
		})
	}
}

// After an operator has deleted the file, the next epoch begins at the log end offset. That is no trim.
func TestRecreatedEpochsDoNotRaiseTheLogStart(t *testing.T) {
	const file = partition + "/" + bucket.LeaderEpochFile
	for name, deleteFile := range map[string]func(*broker){
		"through the mount": func(b *broker) { b.rm(file) },
		"while unmounted": func(b *broker) {
			b.kill()
			b.must(os.Remove(filepath.Join(b.Dir, file)))
			b.mount()
			b.after(settle)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.replicas("a")[0]
				deleteFile(a)
				a.epochs("1 30")
				a.serve()
				w.after(settle)
				a.remove()
				w.after(settle)

				// The catalog cannot rule out a trim, so it keeps the records with a notice.
				l, err := w.catalog().OpenLog(t.Context(), catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster})
				w.must(err)
				f := l.Findings()
				if l.Start != 0 || len(l.Segments) != 3 || len(f) != 1 || f[0].Kind != catalog.UnknownStart {
					t.Errorf("the log has %d segments from offset %d, and the findings %v", len(l.Segments), l.Start, f)
				}
			})
		})
	}
}

// An operator removes a file of a damaged directory, whose leader epochs begin late by the same damage.
func TestDamagedEpochsDoNotRaiseTheLogStart(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		a := w.replicas("a", "b")[0]
		a.epochs("0 4")
		a.rm(partition + "/" + bucket.TopicFile)
		w.after(time.Second) // before the volume sees that the other replica has all records
		w.want("old exists 0-30")
	})
}

// Kafka deletes its own remote storage with the topic, and the store never had those records. A
// final manifest of 0.3.0 lacks the checkpoint's entry, as does that of a topic without one.
func TestDeletedTopicWithRemoteStorage(t *testing.T) {
	for name, tc := range map[string]struct{ entry, metadataTopic, truncated, want bool }{
		"checkpoint entry":               {entry: true, want: true},
		"cluster with remote storage":    {metadataTopic: true, want: true},
		"ordinary topic in that cluster": {metadataTopic: true, truncated: true},
		"outdated epochs":                {},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				if tc.metadataTopic {
					other := w.broker("b", 2)
					other.fill(newID, 0, 0, "0 0")
					w.must(os.Rename(filepath.Join(other.Dir, partition), filepath.Join(other.Dir, "__remote_log_metadata-7")))
					other.mount()
				}
				a := w.replicas("a")[0]
				if tc.entry {
					a.checkpoint(bucket.LogStartFile, 0)
				}
				a.deleteSegment(0)
				if tc.truncated {
					a.epochs("0 10")
				}
				a.remove()
				a.write(bucket.LogStartFile, "0\n0\n")
				w.after(2 * settle)
				l, err := w.catalog().OpenLog(t.Context(), catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster})
				w.must(err)
				f := l.Findings()
				reported := len(f) == 1 && f[0].Kind == catalog.RemoteStorage && f[0].From == 0 && f[0].To == 9
				if l.Start != 10 || l.Next != 30 || (tc.want && !reported) || (!tc.want && len(f) > 0) {
					t.Errorf("the log has the offsets %d to %d, and the findings %v", l.Start, l.Next-1, f)
				}
			})
		})
	}
}

// The volume of a broker that is down still lists a deleted topic. That releases nothing, and the
// saved cluster state or the broker's next startup shows the deletion.
func TestBrokerThatIsDown(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		all := w.replicas("a", "b")
		all[0].remove()
		deleted := time.Now()
		w.after(bucket.HeartbeatTimeout + 2*settle)
		w.want("old exists 0-30")
		if kept := w.keys("/a/" + partition); len(kept) == 0 {
			t.Error("the deleted topic was taken for a moved replica")
		}
		state := &clusterstate.State{Cluster: cluster, Captured: time.Now(), Topics: []clusterstate.Topic{{Name: "t", ID: oldID, Deleted: deleted}}}
		w.must(clusterstate.Write(t.Context(), bucket.Plain(w.store), prefix, "a", state))
		w.want("old deleted 0-30")

		w.must(w.store.Delete(t.Context(), bucket.ClusterStateKey(prefix, "a")))
		all[1].rename(strings.Replace(renamed, "-delete", "-stray", 1))
		w.after(settle)
		w.want("old deleted 0-30")
	})
}

// restore restores the volume of the directory's name, and reports whether the partition is there.
func (b *broker) restore() (restored bool, err error) {
	_, err = restore.Run(b.t.Context(), restore.Options{
		Root: b.Root, Store: bucket.New(b.store, b.ring), Prefix: prefix, SharePrefix: prefix, Volume: b.name, Explicit: true, BrokerOnly: true, TakeOver: true,
	})
	_, missing := os.Stat(filepath.Join(b.Dir, partition))
	return missing == nil, err
}

// The volume that deleted the topic does not get it back, even before its next manifest. A volume
// that died before the deletion does, unless the cluster state rules out that the topic has moved
// to c. Seeding refuses it in any case.
func TestRestoreAndSeedLeaveItDeleted(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		all := w.replicas("a", "b")
		all[1].kill()
		c := w.broker("c", 3)
		c.mount()
		w.after(bucket.HeartbeatTimeout + settle)
		all[0].remove()
		w.after(time.Second)
		for _, ids := range []map[string]string{nil, {"t": oldID}} {
			found, err := replicaseed.Find(t.Context(), replicaseed.FindOptions{Volume: c.volume, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, TopicIDs: ids}, []string{partition})
			w.must(err)
			if found[0].Refused == "" {
				t.Errorf("seeding with the ids %v accepts the deleted topic", ids)
			}
		}
		all[0].kill()
		w.want("old deleted 0-30")
		if restored, err := w.disk("b").restore(); !restored || err != nil {
			t.Errorf("restore of b without a cluster state: restored is %v, with the error %v", restored, err)
		}
		state := &clusterstate.State{Cluster: cluster, Captured: time.Now(), Topics: []clusterstate.Topic{{Name: "t", ID: oldID, Deleted: time.Now()}}}
		w.must(clusterstate.Write(t.Context(), bucket.Plain(w.store), prefix, "c", state))
		for _, name := range []string{"b", "a"} {
			if restored, err := w.disk(name).restore(); restored || err == nil || !strings.Contains(err.Error(), "not restored") {
				t.Errorf("restore of %s: restored is %v, with the error %v", name, restored, err)
			}
		}
	})
}

// A restored volume has neither tombstones nor the final manifest on its disk.
func TestRestoredVolumeKeepsAndExpires(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.replicas("a")[0]
		a.remove()
		a.kill()
		a.fill(newID, 0, 20, "0 0")
		a.mount()
		w.after(settle)
		a.kill()
		a = w.disk("a")
		if restored, err := a.restore(); !restored || err != nil {
			t.Fatalf("restored is %v, with the error %v", restored, err)
		}
		a.mount()
		w.after(period - 2*settle)
		w.want("new exists 0-20", "old deleted 0-30")
		w.after(3 * settle)
		w.want("new exists 0-20")
		logs := slices.DeleteFunc(w.keys("/"+partition+"/"), func(key string) bool { return !strings.HasSuffix(key, bucket.LogSuffix) })
		if len(logs) != 2 || len(w.keys("/deleted-")) > 0 {
			t.Errorf("the store has %q", w.store.Keys())
		}
	})
}

func TestChangedSettings(t *testing.T) {
	for name, tc := range map[string]struct{ keep, kept time.Duration }{
		"backup off": {0, period}, "longer": {period + 20*time.Minute, period + 20*time.Minute}, "shorter": {period / 3, period / 3},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.replicas("a")[0]
				a.remove()
				a.keep = tc.keep
				a.remount()
				w.after(tc.kept - time.Minute)
				w.want("old deleted 0-30")
				w.after(settle)
				w.wantNothing()
			})
		})
	}
}

func TestNothingIsKeptWithoutTheBackup(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if strings.Contains(key, "deleted-") {
				t.Errorf("%s %s", op, key)
			}
			return nil
		})
		a := w.broker("a", 1)
		a.keep = 0
		a.fill(oldID, 0, 30, "0 0")
		a.mount()
		w.after(settle)
		a.remove()
		w.after(settle)
		w.wantNothing()
	})
}

// An unmount without evicted segments packs the state, and a damaged file is replaced from the
// store.
func TestLocalStateSurvives(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a := w.replicas("a")[0]
		a.loops.Gate.Pause() // only the disk has the final manifest
		a.remove()
		a.unmount()
		if result, err := backing.HandBack(t.Context(), a.Root); err != nil || !result.Uploads {
			t.Fatalf("%+v, %v", result, err)
		}
		w.must(backing.Unpack(a.Root))
		a.mount()
		w.after(settle)
		w.want("old deleted 0-30")

		a.kill()
		files, err := filepath.Glob(filepath.Join(a.Dir, backing.StateDir, bucket.DeletedDir, "*"))
		w.must(errors.Join(err, os.WriteFile(files[0], []byte("damaged"), 0o600)))
		a.keep = 0
		a.mount()
		w.after(settle)
		w.want("old deleted 0-30")
		w.after(period)
		w.wantNothing()
	})
}
