//go:build system

package upload

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// A diskFault changes a sealed segment without the mount.
type diskFault struct {
	change  func(log []byte) []byte
	restart bool // the daemon restarts before it sees the segment, and has no running digest
	valid   bool // the remaining batches are valid, so only an operator has the segment repaired
}

func flipAt(at int) func([]byte) []byte {
	return func(log []byte) []byte { log[at] ^= 1; return log }
}

var diskFaults = map[string]diskFault{
	"leader epoch":               {change: flipAt(15), valid: true},
	"record":                     {change: flipAt(500)},
	"record, after a restart":    {change: flipAt(500), restart: true},
	"torn, after a restart":      {change: func(log []byte) []byte { return log[:len(log)-7] }, restart: true},
	"truncated, after a restart": {change: func(log []byte) []byte { return log[:len(log)/2] }, restart: true, valid: true},
	"emptied, after a restart":   {change: func([]byte) []byte { return nil }, restart: true, valid: true},
}

// kafkaPeers returns open volumes whose uploads have not been started. The broker has written one
// sealed segment through each, and the result is that segment.
func kafkaPeers(w *world, count int) (all []*world, log []byte) {
	log, index, _ := segmenttest.Kafka(0, 2, perSegment/2, 1000)
	all = peers(w, count, func(w *world) {
		w.tier.Log = alert.Watch(slog.New(slog.NewTextHandler(&w.logs, nil)))
		w.do(os.Mkdir(filepath.Join(w.path, "a-0"), 0o755))
		w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n"))
		w.write("a-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
		w.write(strings.TrimSuffix(logName("a-0", 0), ".log")+".index", index)
		w.checkpoint(map[string]uint64{"a-0": 1000})
		w.openVolume()

		f := w.create("a-0", filepath.Base(logName("", 0)), nil)
		f.write(0, log)
		w.v.Transfers.Wrote(f.file, 0, [][]byte{log})
		w.v.Transfers.HashWritten(f.file.Handle())
		f.close()
		w.create("a-0", filepath.Base(logName("", perSegment)), nil).close()
	})

	for range 2 { // the second round shows the first volume the later ones
		for _, p := range all {
			_, err := p.v.Member.Announce(w.t.Context())
			w.do(err)
		}
	}
	return all, log
}

func (w *world) suffer(fault diskFault, log []byte) {
	w.write(logName("a-0", 0), fault.change(bytes.Clone(log)))
	if fault.restart {
		w.close()
		w.openVolume()
		_, err := w.v.Member.Announce(w.t.Context())
		w.do(err)
	}
}

// start runs the background, which evicts whatever it has uploaded if evicts is set. The segment is
// older than any stagger delay.
func (w *world) start(evicts bool) {
	old := time.Now().Add(-share.StaggerWindow)
	w.do(os.Chtimes(filepath.Join(w.path, logName("a-0", 0)), old, old))
	if evicts {
		w.opt.Retention = evict.Retention{For: func(string) evict.Rule { return evict.Rule{Tiered: true} }}
	}
	w.run()
}

func (w *world) first() volume.Segment { return w.partition("a-0").Segments()[0] }

// wantEvictedTo checks that the first segment is remote, and that its object has the given bytes.
func (w *world) wantEvictedTo(log []byte) {
	w.t.Helper()
	w.want("a-0", "rl")
	if stored, _ := w.store.Bytes(w.v.Table.ObjectKey(w.first())); !bytes.Equal(stored, log) {
		w.t.Errorf("the segment was evicted to other bytes: %+v\n%s", w.first().Record, w.logs.String())
	}
}

// wantRepaired is wantEvictedTo after the operator's eviction, if the fault needs one.
func (w *world) wantRepaired(fault diskFault, log []byte) {
	w.t.Helper()
	if fault.valid {
		w.want("a-0", "ul")
		_, err := w.b.Evictor.EvictNow(w.t.Context(), nil, false, nil)
		w.do(err)
	}
	w.wantEvictedTo(log)
}

func (w *world) wantDamageAlert() {
	w.t.Helper()
	isDamage := func(a alert.Alert) bool { return strings.Contains(a.Message, "damaged") }
	if !slices.ContainsFunc(alert.Active(w.tier.Log), isDamage) {
		w.t.Errorf("no alert about the damage:\n%s", w.logs.String())
	}
}

// The damaged replica comes first. It neither delays the healthy one nor uploads anything.
func TestDamagedReplicaAdoptsTheGoodCopy(t *testing.T) {
	for name, fault := range diskFaults {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				all, log := kafkaPeers(w, 2)
				damaged, healthy := all[0], all[1]
				defer healthy.close()
				damaged.suffer(fault, log)

				damaged.start(true)
				w.after(30 * time.Second)
				damaged.want("a-0", "ll")

				healthy.start(false)
				w.after(5 * time.Second)
				healthy.want("a-0", "ul")

				w.after(2 * time.Minute)
				damaged.wantRepaired(fault, log)
				damaged.wantDamageAlert()
				isSegment := func(key string) bool { return strings.HasSuffix(key, ".log") }
				if at := slices.IndexFunc(w.store.Keys(), isSegment); slices.ContainsFunc(w.store.Keys()[at+1:], isSegment) {
					t.Errorf("the store has %v", w.store.Keys())
				}
			})
		})
	}
}

// A good copy that appears after the unverified upload replaces it at the eviction, also after a
// restart.
func TestLateGoodCopy(t *testing.T) {
	for name, fault := range diskFaults {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				all, log := kafkaPeers(w, 2)
				damaged, healthy := all[0], all[1]
				defer healthy.close()
				damaged.suffer(fault, log)

				damaged.start(false)
				w.after(share.StaggerWindow + time.Minute)
				s := damaged.first()
				seemsIntact := s.Anomaly() != status.ReasonUnverified && !s.Empty
				if seemsIntact || s.Record.Shared() {
					t.Fatalf("%+v\n%s", s, damaged.logs.String())
				}

				healthy.start(false)
				w.after(time.Minute)
				damaged.close()
				damaged.openVolume()
				damaged.start(true)
				w.after(2 * time.Minute)
				damaged.wantRepaired(fault, log)
			})
		})
	}
}

// Without a good copy the damage is uploaded and evicted, so that the disk does not fill.
func TestAllReplicasDamaged(t *testing.T) {
	for count, within := range map[int]time.Duration{1: time.Minute, 2: share.StaggerWindow + time.Minute} {
		bubble(t, func(w *world) {
			all, log := kafkaPeers(w, count)
			fault := diskFaults["leader epoch"]
			for _, p := range all {
				defer p.close()
				p.suffer(fault, log)
				p.start(true)
			}

			w.after(within)
			for _, p := range all {
				p.wantEvictedTo(fault.change(bytes.Clone(log)))
				p.wantDamageAlert()
				if flags := p.first().Record.Flags; flags != marker.FlagBlockChecksums|marker.FlagSidecar {
					t.Errorf("the marker has the flags %d", flags)
				}
			}
		})
	}
}

// A good copy that cannot be adopted does not keep the segment local.
func TestGoodCopyIsNotAdoptable(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.VerifyAlways = true
		all, log := kafkaPeers(w, 2)
		damaged, healthy := all[0], all[1]
		defer healthy.close()
		healthy.start(false)
		w.after(time.Minute)
		w.store.Corrupt(w.shared(".log")[0], flipAt(900))
		healthy.halt()

		fault := diskFaults["record"]
		damaged.suffer(fault, log)
		damaged.start(true)
		w.after(share.StaggerWindow + 2*time.Minute)
		damaged.wantEvictedTo(fault.change(bytes.Clone(log)))
	})
}

// A segment whose object the operator has given up does not get that object back from the store.
func TestKeptSegmentAdoptsNoCopy(t *testing.T) {
	for name, fault := range diskFaults {
		if !fault.restart {
			continue
		}
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				all, log := kafkaPeers(w, 2)
				changed, healthy := all[0], all[1]
				defer healthy.close()
				healthy.start(false)
				changed.start(false)
				w.after(time.Minute)
				changed.want("a-0", "ul")

				changed.close()
				wanted := fault.change(bytes.Clone(log))
				changed.write(logName("a-0", 0), wanted)
				dir, err := os.Open(filepath.Join(changed.path, "a-0"))
				w.do(err)
				defer dir.Close()
				w.do(backing.GiveUpObject(int(dir.Fd()), backing.SegmentName(0)))

				changed.openVolume()
				changed.start(true)
				w.after(share.StaggerWindow + 2*time.Minute)
				if len(wanted) > 0 {
					changed.wantEvictedTo(wanted)
				} else if s := changed.first(); !s.Empty || !volume.IsKept(s.File) {
					t.Errorf("the segment is %+v", s)
				}
				if strings.Contains(changed.logs.String(), "damaged before its upload") || len(changed.b.Status().Damaged) > 0 {
					t.Errorf("the segment is reported as damaged:\n%s", changed.logs.String())
				}
			})
		})
	}
}
