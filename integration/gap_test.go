package integration

import (
	"bytes"
	endian "encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	formats "github.com/tierfs/tierfs/segment"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// TestGapAfterKilledBoth kills the supervisor and the daemon just after a roll, while the end of the
// rolled segment is only in the write-back cache.
func TestGapAfterKilledBoth(t *testing.T) {
	t.Parallel()
	p := newPlain(t, writing(fsStore(t), "writeback"), "", "held")
	p.mountAs("writeback")
	name := func(base uint64, suffix string) string { return "held-0/" + formats.Stem(base) + suffix }
	active := name(120, ".log")
	log, err := os.OpenFile(p.view(active), os.O_WRONLY, 0)
	p.must(err)
	defer log.Close()
	lost, _, next := segmenttest.Kafka(160, 2, 5, 100)
	later, _, _ := segmenttest.Kafka(next, 2, 5, 100)
	p.must(all(log.WriteAt(lost, int64(len(p.logs[active])))))
	p.closeTimeIndex(name(120, ".timeindex"), uint32(next-1-120))
	p.must(os.WriteFile(p.view(name(next, ".log")), later, 0o644))
	p.must(p.daemon.Kill())
	if !bytes.Equal(p.read(active), p.logs[active]) {
		t.Log("the kernel wrote the segment back before the kill")
		p.write(active, p.logs[active])
	}

	p.mountAs("writeback")
	const aside = "held-0/tierfs-gaps/160-169"
	moved := p.view(aside + "/" + formats.Stem(next) + ".log")
	if _, err := os.Stat(p.view(name(next, ".log"))); !os.IsNotExist(err) {
		t.Errorf("the segment after the gap is still in the log: %v", err)
	}
	if got, err := os.ReadFile(moved); err != nil || !bytes.Equal(got, later) {
		t.Errorf("the segment after the gap was not kept: %v", err)
	}
	p.allWhole()
	p.die()
	if !p.warnsOf(aside) {
		t.Error("the status after a takeover does not report the repair")
	}

	// The operator of a partition with one replica may prefer the gap.
	p.must(os.Rename(moved, p.view(name(next, ".log"))))
	p.must(os.Remove(p.view(aside)))
	p.logs[name(next, ".log")] = later
	p.allWhole()
	if p.warnsOf(aside) {
		t.Error("the status reports a directory that was removed")
	}
}

// closeTimeIndex does what Kafka does to a time index at a roll: it adds an entry through the mapping,
// and trims the file through a new descriptor. It does not flush.
func (p *plain) closeTimeIndex(name string, relativeOffset uint32) {
	p.t.Helper()
	p.must(os.WriteFile(p.view(name), make([]byte, 4096), 0o644))
	f, err := os.OpenFile(p.view(name), os.O_RDWR, 0)
	p.must(err)
	defer f.Close()
	index, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	p.must(err)
	p.t.Cleanup(func() { p.must(unix.Munmap(index)) })
	endian.BigEndian.PutUint32(index[8:], relativeOffset)
	p.must(f.Truncate(12))
}

// TestGapBeforeUploadedSegment checks that the object of a segment that was set aside is deleted.
func TestGapBeforeUploadedSegment(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), "[retention]\n"+shortGrace+"\n", "held")
	short, later := "held-0/"+formats.Stem(40), formats.Stem(80)
	stored := func() bool {
		uploads, err := p.store.Uploads(later)
		p.must(err)
		return len(uploads) > 0
	}
	p.mount()
	p.eventually("the rolled segments are uploaded", func() bool { return p.status().Segments["uploaded"] == 3 })
	p.must(p.daemon.Kill())
	p.must(os.Remove(p.path(short + ".uploaded")))
	p.write(short+".log", nil) // its index remains
	if !stored() {
		t.Fatal("the segment after the gap has no object")
	}

	p.mount()
	if !p.warnsOf("held-0/tierfs-gaps/40-79") {
		t.Fatal("the gap was not repaired")
	}
	p.eventually("the object of the segment after the gap is deleted", func() bool { return !stored() })
	if !bytes.Equal(p.read("held-0/tierfs-gaps/40-79/"+later+".log"), p.logs["held-0/"+later+".log"]) {
		t.Error("the segment after the gap has changed")
	}
}

func (p *plain) warnsOf(text string) bool {
	p.t.Helper()
	out, err := p.daemon.Do(p.ctx, "status", "--check", p.source)
	p.must(err)
	return strings.Contains(out, text)
}

// TestFollowerRefetchesGap restarts a Kafka follower whose log has a gap, makes it the leader, and
// compares what it serves with what the producer sent.
func TestFollowerRefetchesGap(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, rig.Options{Store: fsStore(t), Settings: clusterSettings, Broker: clusterBroker})
	f := c.nodes[1]
	f.must(c.Up(c.ctx))
	c.do("create", "topic=main", "partitions=1", "brokers=1,2", "min=1000", "max=3000", "config.segment.bytes=1048576")
	c.do("produce", "topic=main", "records=1500", "batch=65536")
	c.evict()
	f.tierfs("pause", f.View()) // tierfs never uploads a segment that has dirty pages
	c.do("produce", "topic=main", "records=1500", "batch=65536")
	c.inSync()
	f.must(f.Checkpointed(c.ctx))
	f.must(f.Daemon.Kill())
	f.must(f.Broker.Kill())
	missing := f.loseEndOfSegment("main", 0)

	f.must(f.Daemon.Start(c.ctx))
	f.must(f.Broker.Start(c.ctx))
	c.inSync()
	c.do("produce", "topic=main", "records=100")
	c.do("lead", "topic=main", "broker=2")
	t.Logf("the follower lacked the offsets %s; consumed %v", missing, c.do("consume", "topic=main"))
	if status := f.tierfs("status", "--check", f.View()); !strings.Contains(status, "main-0/tierfs-gaps/"+missing) {
		t.Errorf("the status does not report the repair: %s", status)
	}
}

// loseEndOfSegment leaves a partition as a dead mount does whose broker had not yet flushed the
// third segment from the end. That segment loses half of its batches and keeps its indexes. It
// returns the missing offsets.
func (f *fixture) loseEndOfSegment(topic string, partition int) string {
	f.t.Helper()
	logs, err := filepath.Glob(fmt.Sprintf("%s/%s-%d/*.log", f.BackingPath(), topic, partition))
	f.must(err)
	if len(logs) < 3 {
		f.t.Fatalf("too few local segments: %v", logs)
	}
	short := logs[len(logs)-3]
	data, err := os.ReadFile(short)
	f.must(err)
	var batches []formats.Batch
	f.must(formats.Headers(bytes.NewReader(data), 0, int64(len(data)), formats.Kafka, func(b formats.Batch) error {
		batches = append(batches, b)
		return nil
	}))
	firstLost := batches[len(batches)/2]
	f.must(os.Truncate(short, firstLost.Position))

	checkpoint := filepath.Join(f.BackingPath(), "recovery-point-offset-checkpoint")
	data, err = os.ReadFile(checkpoint)
	f.must(err)
	entry := fmt.Sprintf("%s %d ", topic, partition)
	data = regexp.MustCompile(entry+`\d+`).ReplaceAll(data, fmt.Append(nil, entry, batches[0].Base))
	f.must(os.WriteFile(checkpoint, data, 0o644))
	return fmt.Sprintf("%d-%d", firstLost.Base, batches[len(batches)-1].Last)
}
