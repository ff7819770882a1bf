//go:build system

package deleted

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/metrics/status"
)

// longKeep makes a removed partition outlast its history.
func longKeep(b *broker) { b.keep = 3 * period }

// everyState returns a broker whose log has evicted segments up to offset 40, an uploaded one, a
// local one, and an active one that ends at 65. The store refuses further segments.
func (w *world) everyState(name string, node int) *broker {
	w.store.SetHook(nil)
	b := w.keeping(name, node, withTails, longKeep)
	b.produceUnflushed(50)
	b.roll()
	w.after(settle)
	w.refuseSegments()
	b.produceUnflushed(60)
	b.roll()
	b.produceUnflushed(65)
	w.after(settle)
	return b
}

// files returns the sorted paths of the files that the mount shows in a directory.
func (b *broker) files(dir string) (paths []string) {
	b.In(dir, func(d volume.Dir) {
		entries, err := b.volume.Namespace.List(d)
		b.must(err)
		for _, e := range entries {
			info, err := os.Stat(filepath.Join(b.Dir, dir, e.Name))
			if err != nil || !info.IsDir() { // an evicted segment has another name on the disk
				paths = append(paths, filepath.Join(dir, e.Name))
			}
		}
	})
	slices.Sort(paths)
	return paths
}

func (b *broker) rm(paths ...string) {
	b.t.Helper()
	for _, path := range paths {
		b.In(filepath.Dir(path), func(d volume.Dir) { b.must(b.volume.Namespace.Unlink(d, filepath.Base(path))) })
	}
}

func (b *broker) rmSegments(starts ...uint64) {
	b.t.Helper()
	for _, start := range starts {
		b.rm(partition + "/" + backing.SegmentName(start))
	}
}

func (b *broker) rmDir(dir string) {
	b.t.Helper()
	b.rm(b.files(dir)...)
	b.In(".", func(root volume.Dir) { b.must(b.volume.Namespace.Rmdir(root, dir)) })
}

// serve replaces the checkpoint of the high watermarks, as a running broker does all the time.
func (b *broker) serve() {
	b.after(5 * time.Second)
	const file = bucket.WatermarkFile
	b.appendTo(".", file+".tmp", fmt.Appendf(nil, "0\n1\nt 0 %d\n", b.end))
	b.In(".", func(d volume.Dir) { b.must(b.volume.Namespace.Rename(d, file+".tmp", d, file, 0)) })
}

// load opens each segment for writing, as a broker does at its startup.
func (b *broker) load() {
	p, _ := b.volume.Table.PartitionOf(partition)
	for _, s := range p.Segments() {
		s.File.OpenedBy(0, false)
	}
}

// serveAfterRestart is serve for a broker that has loaded the log, and has become the leader again.
func (b *broker) serveAfterRestart() {
	b.load()
	b.epochs("0 0", fmt.Sprint("1 ", b.end))
	b.serve()
}

func TestRemovedDirectoryExpires(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rmDir(partition)
		w.after(b.keep - settle)
		w.wantLogs("0-65", "0-65")
		w.after(period + 3*settle) // packs have a longer grace period
		w.wantInBucket("")
		w.wantNothing()
	})
}

// A restore into the directory must be able to tell the operator that .tierfs is left.
func TestEmptiedDirectoryIsKnown(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.rmDir(partition)
		b.unmount()
		_, err := backing.HandBack(t.Context(), b.Root)
		w.must(err)
		packed, err := backing.IsPacked(b.Root)
		w.must(err)
		if known, err := disk.Known(b.Root); !packed || !known || err != nil {
			t.Errorf("packed is %v, and known is %v, with the error %v", packed, known, err)
		}
	})
}

func TestEmptiedDirectoryJoinsAnotherCluster(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rm(b.files(".")...)
		b.rmDir(partition)
		b.write(bucket.MetaFile, "version=1\ncluster.id=other\nnode.id=1\n")
		b.remount()
		w.after(period + 2*settle)
		w.wantLogs("0-65", "0-65")
	})
}

// Only one replica has uploaded the tail, and each restored one needs it.
func TestRestoreEachRemovedReplica(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		all := []*broker{w.keeping("a", 1, withTails), w.keeping("b", 2, withTails)}
		for _, b := range all {
			b.produce(45)
		}
		w.after(settle)
		for _, b := range all {
			b.rmDir(partition)
		}
		w.after(settle)
		for _, b := range all {
			active, err := os.ReadFile(filepath.Join(b.replacement().Dir, partition, backing.SegmentName(40)))
			if err != nil || !slices.Equal(active, batch(40)) {
				t.Errorf("%s is restored with a tail of %d bytes, and the error %v", b.name, len(active), err)
			}
		}
	})
}

func TestMoveAside(t *testing.T) {
	for name, remove := range map[string]func(*broker){
		"directory": func(b *broker) {
			b.rename("aside")
			b.rmDir("aside")
		},
		"segment": func(b *broker) {
			b.renameSegments("", ".bak", 0)
			b.rm(partition + "/" + backing.SegmentName(0) + ".bak")
		},
		"stray": func(b *broker) {
			const stray = partition + ".0123456789abcdef0123456789abcdef-stray"
			b.rename(stray)
			b.after(settle)
			b.rmDir(stray)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				remove(w.keeping("a", 1))
				w.after(period / 2)
				w.wantLogs("0-40", "0-40")
			})
		})
	}
}

// The only replica loses its last segments or its directory, and the broker uses the offsets again.
func TestOffsetsAreUsedAgain(t *testing.T) {
	for name, from := range map[string]uint64{"directory": 0, "last segments": 30} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.everyState("a", 1)
				w.store.SetHook(nil)
				epochs := []string{"2 0"}
				if from == 0 {
					b.rmDir(partition)
				} else {
					b.rmSegments(60, 50, 40, 30)
					b.load()
					b.commit(from)
					b.serve()
					epochs = []string{"0 0", "2 30"}
				}
				b.kill()
				b.fill(newID, from, from+20, epochs...) // records that differ from the removed ones
				b.write(partition+"/"+bucket.TopicFile, "version: 0\ntopic_id: "+oldID)
				b.mount()
				b.serve()
				w.after(period * 3 / 4)

				q := catalog.ReadQuery{Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster}}
				for _, q.IncludeRemoved = range []bool{false, true} {
					l, err := w.catalog().OpenLog(t.Context(), q)
					w.must(err)
					if l.End() != from+20 || len(l.Findings()) > 0 {
						t.Errorf("with the history %v, the log ends at %d with the findings %v", q.IncludeRemoved, l.End(), l.Findings())
					}
				}

				q.Past = &catalog.PastRange{End: 65, Epoch: new(int32(0))}
				if got := ranges(w.readQuery(q)); got != "0-65" {
					t.Errorf("the log of the point before the removal is %q", got)
				}
			})
		})
	}
}

func TestRemoveWithoutBackup(t *testing.T) {
	for name, turnOff := range map[string]func(*broker){
		"no backup": func(b *broker) {
			b.keep, b.history = 0, nil
			b.remount()
		},
		"tiering off": func(b *broker) {
			b.kill()
			b.write(partition+"/"+backing.PartitionFile, fmt.Sprintf(`{"never":%q}`, status.ReasonTieringOff))
			b.mount()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				b := w.keeping("a", 1)
				turnOff(b)
				b.rmDir(partition)
				w.after(settle)
				w.wantNoHistory("", b)
			})
		})
	}
}

func TestRemoveCompacted(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, compacted, longKeep)
		b.rmSegments(0, 10)
		b.serveAfterRestart()
		w.after(period * 3 / 4)
		w.wantLogs("20-40", "0-40")
		b.rmDir(partition)
		w.after(2 * period)
		if got := ranges(w.read(false)); got != "20-40" {
			t.Errorf("the log is %q", got)
		}
	})
}

// A cleanup job takes partition.metadata, which is the oldest file, and the broker keeps running.
func TestRemovalsAfterTheTopicFile(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, withTails)
		b.rm(partition + "/" + bucket.TopicFile)
		b.serve()
		b.produce(50)
		b.roll()
		b.produce(55)
		w.after(settle)
		b.remount()
		w.after(settle)
		w.wantLogs("0-55", "0-55")

		b.rmSegments(0)
		if usage := b.volume.Deleted.HistoryUsage(); usage.Segments != 1 {
			t.Errorf("the history has %d segments", usage.Segments)
		}
		w.after(settle)
		if finals := w.keys("/deleted-"); len(finals) < 2 {
			t.Errorf("the final manifests are %v, want one for each removal", finals)
		}

		b.load()
		b.serve()
		w.after(settle)
		c := w.catalog()
		l, err := c.OpenLog(t.Context(), catalog.Partition{Name: partition, Volume: c.Volume("a")})
		w.must(err)
		l.ReportManualRemoval()
		if f := l.Findings(); len(f) != 1 || f[0].Kind != catalog.RemovedFiles || f[0].From != 0 || f[0].To != 9 {
			t.Errorf("a restore would report %v, want the offsets 0 to 9", f)
		}
	})
}

// A running broker still serves the first segments that an operator has removed, so a reader of the store
// gets them too. The log begins later only once no broker has them.
func TestFirstSegmentRemovedBesideTheBroker(t *testing.T) {
	for replicas, afterRestart := range map[int]string{1: "10-40", 2: "0-40"} {
		bubble(t, true, func(t *testing.T, w *world) {
			b := w.keeping("a", 1, withTails, longKeep)
			if replicas > 1 {
				w.keeping("b", 2, withTails, longKeep)
			}

			b.rmSegments(0)
			b.serve()
			w.after(period * 3 / 4)
			w.wantLogs("0-40", "0-40")

			b.serveAfterRestart()
			b.remount()
			w.after(settle)
			w.wantLogs(afterRestart, "0-40")
		})
	}
}
