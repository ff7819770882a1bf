//go:build system

package fs

import (
	"os"
	"runtime"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

const networkThread = "data-plane-kafka-network-thread-1"

// openedByKafka returns a mount with an evicted Kafka segment, a broker's open file for that segment,
// and the path of the active segment.
func openedByKafka(t *testing.T) (m *tieredMount, opened *os.File, active string) {
	t.Helper()
	m = tieredTest(t, withWriteback, func(c *mountConfig) { c.options.Layout = layout.Kafka })
	log, _, next := segmenttest.Kafka(0, 10, 2, 1000)
	active = m.path(segmentPath(int(next)))
	check(t, os.WriteFile(m.path(segmentPath(0)), log, 0o640))
	check(t, os.WriteFile(active, nil, 0o640))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		check(t, os.WriteFile(m.path(name), []byte("0\n1\nt 0 1000\n"), 0o640))
	}
	m.waitReleased()
	if n := m.tierOut(); n != 1 {
		t.Fatalf("%d evicted", n)
	}
	opened, err := os.OpenFile(m.path(segmentPath(0)), os.O_RDWR, 0)
	check(t, err)
	t.Cleanup(func() { check(t, opened.Close()) })
	return m, opened, active
}

// statsAs makes a thread with the given name stat a file 100 times, and returns the number of
// resulting requests.
func (m *tieredMount) statsAs(thread string, f *os.File) int {
	m.t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const comm = "/proc/thread-self/comm"
	name, err := os.ReadFile(comm)
	check(m.t, err)
	check(m.t, os.WriteFile(comm, []byte(thread), 0))
	defer func() { check(m.t, os.WriteFile(comm, name[:len(name)-1], 0)) }()
	before := m.count(metrics.OpGetAttr)
	for range 100 {
		_, err := f.Stat()
		check(m.t, err)
	}
	return m.count(metrics.OpGetAttr) - before
}

// The kernel serves the size of an evicted segment to Kafka's network threads from its cache, but
// only while no write can follow. A later write still rehydrates the segment before the kernel
// accepts the data.
func TestAttrLeases(t *testing.T) {
	for name, allowWrites := range map[string]func(t *testing.T, path, active string){
		"the next segment is renamed": func(t *testing.T, _, active string) { check(t, os.Rename(active, active+".deleted")) },
		"the next segment is removed": func(t *testing.T, _, active string) { check(t, os.Remove(active)) },
		"another writer opens it": func(t *testing.T, path, _ string) {
			other, err := os.OpenFile(path, os.O_WRONLY, 0)
			check(t, err)
			t.Cleanup(func() { check(t, other.Close()) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, opened, active := openedByKafka(t)
			if n := m.statsAs("ReplicaFetcherThread-0-1", opened); n < 100 {
				t.Errorf("another thread got a lease: %d requests", n)
			}
			if n := m.statsAs(networkThread, opened); n > 10 {
				t.Errorf("%d requests under a lease", n)
			}
			allowWrites(t, opened.Name(), active)
			if n := m.statsAs(networkThread, opened); n < 100 {
				t.Errorf("the lease is still in effect: %d requests", n)
			}
			_, err := opened.WriteAt(make([]byte, 4096), 0)
			check(t, err)

			all := m.volume.Table.Partitions()[0].Segments()
			want := volume.Local
			if len(all) > 1 { // a sealed segment keeps its object
				want = volume.Uploaded
			}
			if state := all[0].State; state != want {
				t.Errorf("the kernel took a write into a segment that is %v", state)
			}
		})
	}
}
