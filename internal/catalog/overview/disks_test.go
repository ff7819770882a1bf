package overview

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// disk adds a volume of node 3 a minute from now. A later call with that name mounts it again.
func (w *world) disk(name, directory, mountpoint string) *catalogtest.Replica {
	time.Sleep(time.Minute)
	r := w.Replica(name, 3, 0)
	w.publish(r, directory, mountpoint)
	return r
}

func (w *world) publish(r *catalogtest.Replica, directory, mountpoint string) {
	s := &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, Directory: directory, Mountpoint: mountpoint, Version: "0.4.0"}
	w.do(summary.Write(w.t.Context(), w.store, prefix, r.Name, s))
}

func TestReplacedDisk(t *testing.T) {
	inWorld(t, func(w *world) {
		w.disk("a", "A", "/data")
		for range 2 { // before and after the heartbeat is overdue
			w.disk("b", "B", "/data")
			r := Report{Clusters: []Cluster{*w.expect("3 replaced replaced; 3 ok")}}
			r.NameStore(human.Advice{Store: "s3://logs/kafka"})
			if p := r.Clusters[0].Problems; len(p) != 1 || !strings.Contains(p[0].Fix, "`tierfs gc --from s3://logs/kafka a`") {
				t.Errorf("the problems are %+v", p)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestOtherLogDirectoryIsNotReplaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.disk("a", "A", "/data1")
		w.disk("b", "B", "/data2")
		w.expect("3 ok; 3 ok")
		time.Sleep(time.Hour)
		w.disk("b", "B", "/data2")
		w.expect("3 silent silent; 3 ok")
	})
}

// The machine with the previous disk boots again.
func TestDiskWithoutBrokerReplacesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.disk("a", "A", "/data")
		time.Sleep(time.Minute)
		w.mount(3, func(s *summary.Summary) { s.Mountpoint, s.BrokerStopped = "/data", true })
		w.expect("3 ok; 3 warning broker-down")
		w.Replica("a", 3, time.Hour)
		w.expect("3 silent silent; 3 warning broker-down")
	})
}

func TestTwins(t *testing.T) {
	inWorld(t, func(w *world) {
		w.disk("a", "A", "/data")
		w.disk("copy", "A", "/copy")
		w.expect("3 warning twin; 3 warning twin")
	})
	inWorld(t, func(w *world) {
		old := w.disk("a", "A", "/data")
		w.disk("b", "B", "/data")
		time.Sleep(time.Minute)
		w.publish(old, "A", "/data")
		w.expect("3 warning twin; 3 warning twin")
	})
}

func TestMountWithoutItsName(t *testing.T) {
	for replaces, want := range map[bool]string{true: "3 replaced; 3 error not-owner", false: "3 ok; 3 error not-owner"} {
		inWorld(t, func(w *world) {
			w.disk("a", "A", "/data")
			w.do(summary.Write(t.Context(), w.store, prefix, "ff", &summary.Summary{
				VolumeID: "ff", WantsName: "a", Replaces: replaces, Cluster: catalogtest.Cluster, Node: "3", Mountpoint: "/data", Version: "0.4.0",
				Problems: []status.Problem{{Code: "not-owner", Severity: status.SeverityError}},
			}))
			w.expect(want)
			time.Sleep(time.Hour)
			w.expect("3 silent silent")
		})
	}
}

func TestAllBrokersAreDown(t *testing.T) {
	inWorld(t, func(w *world) {
		for node := range 2 {
			w.mount(node, func(s *summary.Summary) { s.BrokerStopped = true })
		}
		w.expect("0 warning broker-down; 1 warning broker-down")
		w.mount(0, withBrokers("0"))
		w.expect("0 ok; 1 warning broker-down")
	})
}

// A broker that serves one of its log directories is not down.
func TestOfflineLogDir(t *testing.T) {
	failed := []status.Problem{{Code: "disk-failed", Severity: status.SeverityError}}
	down := []status.Problem{{Code: "broker-down", Severity: status.SeverityWarning}}
	for _, c := range []struct {
		disks [2]summary.Summary
		want  string
	}{
		{[2]summary.Summary{{}, {BrokerStopped: true}}, "3 ok; 3 warning log-dir-offline"},
		{[2]summary.Summary{{}, {BrokerStopped: true, Problems: down}}, "3 ok; 3 warning log-dir-offline"},
		{[2]summary.Summary{{}, {BrokerStopped: true, Problems: failed}}, "3 ok; 3 error disk-failed"},
		{[2]summary.Summary{{BrokerStopped: true}, {BrokerStopped: true}}, "3 warning broker-down; 3 warning broker-down"},
		{[2]summary.Summary{{BrokerStopped: true}, {Problems: failed}}, "3 warning broker-down; 3 error disk-failed"},
	} {
		inWorld(t, func(w *world) {
			for i, name := range []string{"a", "b"} {
				r, s := w.Replica(name, 3, 0), c.disks[i]
				s.VolumeID, s.Epoch, s.Directory, s.Mountpoint, s.Version = r.Owner.Volume, r.Owner.Epoch, name, "/"+name, "0.4.0"
				w.do(summary.Write(t.Context(), w.store, prefix, name, &s))
			}
			w.expect(c.want)
		})
	}
}

// The mounts of a broker publish its start or its stop at different times.
func TestNoOfflineLogDirDuringARestart(t *testing.T) {
	for age, want := range map[time.Duration]string{
		0: "broker-down", 119 * time.Second: "broker-down", 121 * time.Second: "log-dir-offline", time.Hour: "log-dir-offline",
	} {
		for _, changed := range []string{"a", "b"} {
			inWorld(t, func(w *world) {
				for _, name := range []string{"a", "b"} {
					owner := w.Replica(name, 3, 0).Owner
					s := summary.Summary{VolumeID: owner.Volume, Epoch: owner.Epoch, Directory: name, Version: "0.4.0", BrokerStopped: name == "b"}
					if name == changed {
						s.BrokerChanged = time.Now().Add(-age)
					}
					w.do(summary.Write(t.Context(), w.store, prefix, name, &s))
				}
				w.expect("3 ok; 3 warning " + want)
			})
		}
	}
}
