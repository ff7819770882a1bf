//go:build system

package deleted

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
)

// withActiveTail returns a broker whose offsets 40 to 49 are in the active segment, and in pieces.
func (w *world) withActiveTail() *broker {
	b := w.keeping("a", 1, withTails)
	b.produce(50)
	w.after(settle)
	return b
}

// rewriteActive changes the active segment while the volume is not mounted.
func (b *broker) rewriteActive(change func([]byte) []byte) {
	b.kill()
	name := partition + "/" + backing.SegmentName(b.active)
	data, err := os.ReadFile(filepath.Join(b.Dir, name))
	b.must(err)
	b.WriteFile(name, change(data))
}

// wantRepaired checks the offsets of a log whose only findings are about damage that other objects
// have made up for.
func (w *world) wantRepaired(q catalog.Query, want string) {
	w.t.Helper()
	l, bases := w.readLog(q)
	unrepaired := func(f catalog.Finding) bool { return f.Kind != catalog.BadObject }
	if got := ranges(bases); got != want || slices.ContainsFunc(l.Findings(), unrepaired) {
		w.t.Fatalf("the log is %q with the findings %v, want %q", got, l.Findings(), want)
	}
}

// A segment is damaged before its upload, so the pieces are the only good copy of its records.
func TestPiecesOutliveADamagedSegment(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"emptied":             func([]byte) []byte { return nil },
		"cut between batches": func(data []byte) []byte { return data[:len(data)/2] },
		"cut inside a batch":  func(data []byte) []byte { return data[:len(data)-7] },
		"overwritten":         func(data []byte) []byte { return bytes.Repeat([]byte("x"), len(data)) },
	} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.withActiveTail()
				b.rewriteActive(damage)
				b.mount()
				b.roll()
				b.produce(60)
				b.roll()
				b.produce(65)
				q := catalog.ReadQuery{Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster}}
				for range 2 {
					w.after(2 * period)
					w.wantRepaired(q, "0-65")
					b.remount()
				}

				w.after(settle)
				b.retention(0, 10, 20, 30, 40)
				w.after(period - 2*settle)
				q.IncludeRemoved = true
				w.wantRepaired(q, "0-65")
				w.after(2 * period)
				w.wantInBucket("50-65")
			})
		})
	}
}

// The broker starts with an emptied active segment, and uses its offsets again in a new leader epoch.
// With several replicas, that is an election which has discarded the records.
func TestOffsetsOfAnEmptiedActiveSegmentAreUsedAgain(t *testing.T) {
	for name, replicas := range map[string]int16{"the only replica": 1, "an election": 2} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				b := w.withActiveTail()
				topic := clusterstate.Topic{Name: "t", ID: oldID, Partitions: 1, Replicas: replicas}
				state := &clusterstate.State{Cluster: cluster, Captured: time.Now(), Topics: []clusterstate.Topic{topic}}
				w.must(clusterstate.Write(t.Context(), bucket.Plain(w.store), prefix, b.name, state))

				other, _ := content(newID, 40)
				b.rewriteActive(func([]byte) []byte { return other })
				b.epochs("0 0", "2 40")
				b.mount()
				w.after(period / 2)
				b.remount()
				w.after(period / 4)

				q := catalog.AttachQuery{
					Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster},
					Start:     new(uint64(0)), End: 50, Point: clusterstate.Log{End: 50, Epoch: 0},
				}
				l, err := w.catalog().OpenLog(t.Context(), q)
				w.must(err)
				if !l.Kafka().Overwritten {
					t.Fatal("the log is not marked as overwritten")
				}
				w.wantRepaired(q, "0-50")
				w.after(2 * period)
				w.wantInBucket("0-40")
			})
		})
	}
}

// After a crash, a broker first continues its last leader epoch, and gets a new one only when it has
// registered again. If the log has lost the start of that epoch, its epochs change without a higher one.
func TestLossBeforeTheStartOfTheLastEpoch(t *testing.T) {
	for name, replicas := range map[string]int16{"the only replica": 1, "an election": 2} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				b := w.withActiveTail()
				topic := clusterstate.Topic{Name: "t", ID: oldID, Partitions: 1, Replicas: replicas}
				state := &clusterstate.State{Cluster: cluster, Captured: time.Now(), Topics: []clusterstate.Topic{topic}}
				w.must(clusterstate.Write(t.Context(), bucket.Plain(w.store), prefix, b.name, state))
				b.epochs("0 0", "2 50")
				w.after(settle)

				b.rewriteActive(func([]byte) []byte { return nil })
				b.epochs("0 0", "2 40")
				b.mount()
				b.commit(40)
				w.after(settle)
				b.epochs("0 0", "4 40")
				w.after(settle)

				for _, epoch := range []int32{0, 2} {
					q := catalog.AttachQuery{
						Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster},
						Start:     new(uint64(0)), End: 50, Point: clusterstate.Log{End: 50, Epoch: epoch},
					}
					l, err := w.catalog().OpenLog(t.Context(), q)
					w.must(err)
					if !l.Kafka().Overwritten {
						t.Fatalf("the log is not marked as overwritten for a point in epoch %d", epoch)
					}
					w.wantRepaired(q, "0-50")
				}
				w.after(2 * period)
				w.wantInBucket("0-40")
			})
		})
	}
}
