//go:build ci || nightly

package coldread

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// fioBytes is the amount of evicted data that the jobs of one fio divide among themselves.
const fioBytes = 32 << 20

// TestFioOnASlowStore has 16 jobs read evicted data with default settings. That is more jobs than
// fetch.max_blocked, and the store is slower than fetch.busy_timeout.
func TestFioOnASlowStore(t *testing.T) {
	t.Parallel()
	v := newSlowVolume(t, "kafka")
	v.store.Latency(350 * time.Millisecond)

	v.fio(16, "--rw=read", "--bs=1M", "--ioengine=psync")
	v.fio(16, "--rw=randread", "--bs=64k", "--ioengine=libaio", "--direct=1", "--iodepth=32")
	v.Stop()
}

// slowVolume is a mount with one evicted segment, on a store that gives each request 10 MiB/s.
type slowVolume struct {
	*fixture.Plain
	store   *proxy.Proxy
	segment string // its path in the mount
}

func newSlowVolume(t *testing.T, layout string) slowVolume {
	t.Helper()
	store, faults := fixture.FaultyStore(t)
	store.Env = append(store.Env, "TIERFS_MOUNT_LAYOUT="+layout, "TIERFS_MOUNT_GENERIC_QUIET_TIME=1 s")
	p := fixture.NewPlain(t, store, "")

	dir, build := "cold-0", segmenttest.Kafka
	checkpoints := []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"}
	for _, name := range checkpoints {
		p.Write(name, []byte("0\n1\ncold 0 1000000\n"))
	}
	if layout != "kafka" {
		for _, name := range append(checkpoints, "meta.properties") {
			p.Must(os.Remove(p.Path(name)))
		}
	}
	if layout == "iggy" {
		dir, build = "streams/0/topics/0/partitions/0", segmenttest.Iggy
	}

	p.Must(os.MkdirAll(p.Path(dir), 0o755))
	next := uint64(0)
	for _, batches := range []int{fioBytes / 10000, 1} { // the second segment is active
		log, index, end := build(next, batches, 5, 2000)
		name := dir + fixture.BaseName(next)
		p.Write(name+".log", log)
		p.Write(name+".index", index)
		next = end
	}

	p.Mount()
	p.Eventually("the segment is evicted", func() bool {
		p.Evict()
		return p.Status().Segments["remote"] > 0
	})
	throttle(p.T, faults)
	return slowVolume{p, faults, p.View(dir + fixture.BaseName(0) + ".log")}
}

// throttle gives each request to the store 10 MiB/s.
func throttle(t *testing.T, store *proxy.Proxy) {
	t.Helper()
	store.Bandwidth(0)
	store.Pace(time.Second * (16 << 10) / (10 << 20))
	if err := store.Set(t.Context(), proxy.Slow); err != nil {
		t.Fatal(err)
	}
}

// fio empties the caches, and runs jobs that each read their own part of the segment. No read may fail.
func (v slowVolume) fio(jobs int, flags ...string) {
	v.T.Helper()
	dropCaches(v.Plain)
	gets := countGets(v.Plain)

	if out, err := exec.CommandContext(v.Ctx, "fio", fioArgs(v.segment, jobs, flags...)...).CombinedOutput(); err != nil {
		v.T.Errorf("fio %s: %v, with %d errors: %.500s", flags, err, strings.Count(string(out), "io_u error"), out)
	}
	if countGets(v.Plain) == gets {
		v.T.Errorf("fio %s has read nothing from the store", flags)
	}

	status, err := v.Daemon.Do(v.Ctx, "status", v.BackingDir)
	if err != nil || strings.Contains(status, "reads of evicted data") {
		v.T.Errorf("the status after fio %s: %v\n%s", flags, err, status)
	}
}

// dropCaches empties the chunk cache and the page cache, once an earlier reader's read-ahead has ended.
func dropCaches(p *fixture.Plain) {
	p.T.Helper()
	p.Eventually("no read waits", func() bool { return p.Metric("tierfs_cold_reads_waiting") == 0 })
	_, err := p.Daemon.Do(p.Ctx, "cache", "drop", p.BackingDir)
	p.Must(err)
}

// fioArgs returns the arguments for jobs that divide the first fioBytes of a file among themselves.
func fioArgs(file string, jobs int, flags ...string) []string {
	part := fioBytes / jobs
	return append([]string{
		"--name=" + filepath.Base(filepath.Dir(file)), "--filename=" + file, "--readonly", "--group_reporting",
		fmt.Sprint("--numjobs=", jobs), fmt.Sprint("--size=", part), fmt.Sprint("--offset_increment=", part),
	}, flags...)
}
