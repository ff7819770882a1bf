//go:build ci

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// agedPartition writes a Kafka partition with a 10 KiB segment for each age, in hours. The files
// themselves are new, so that only the records tell the age.
func (w *world) agedPartition(name string, hours ...int) {
	w.mkdirAll(name)
	for i, age := range hours {
		at, stem := time.Now().Add(-time.Duration(age)*time.Hour), name+"/"+segment.FormatBaseOffset(uint64(i))
		w.write(stem+".log", segmenttest.KafkaBatch(uint64(i), at, [][]byte{make([]byte, 10<<10)}))
		w.write(stem+".index", nil)
		w.write(stem+".timeindex", append(binary.BigEndian.AppendUint64(nil, uint64(at.UnixMilli())), 0, 0, 0, 0))
	}
}

func (w *world) mkdirAll(name string) {
	if err := os.MkdirAll(filepath.Join(w.backingDir, name), 0o755); err != nil {
		w.t.Fatal(err)
	}
}

// compareEstimate runs an estimate, then mounts and evicts with the same settings. For each topic,
// both must agree with want on the number of evicted segments.
func (w *world) compareEstimate(settings string, want map[string]int64) map[string]estimate.Topic {
	t := w.t
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	if err := os.WriteFile(file, []byte("[retention]\ndisk_high_percent = 100\n"+settings), 0o644); err != nil {
		t.Fatal(err)
	}
	var report estimate.Report
	if err := json.Unmarshal([]byte(w.must("estimate", "--json", "--config", file, "--local-retention", "24h", w.backingDir)), &report); err != nil {
		t.Fatal(err)
	}
	w.mount("--config", file, "--retention-default-local-retention-age", "24h")
	defer w.stop()
	// A mount learns the timestamps of a segment when it uploads the segment.
	wait.Eventually(t, "the uploads", func() bool {
		s := w.status()
		uncommitted := s.NotEvictableBytes[string(layout.HighWatermark)] // in whole blocks
		return s.UploadLagBytes <= uncommitted
	})
	w.run("evict", w.backingDir) // the counts below tell whether it worked
	w.fails(1, []string{"already managed", "tierfs status " + w.backingDir}, "estimate", w.backingDir)
	var status status.Status
	if err := json.Unmarshal([]byte(w.must("status", "--json", "--topics", w.backingDir)), &status); err != nil {
		t.Fatal(err)
	}
	topics := map[string]estimate.Topic{}
	for _, topic := range report.Topics {
		topics[topic.Name] = topic
	}
	for _, real := range status.Topics {
		if got := topics[real.Name].MoveSegments; got != real.Segments["remote"] || got != want[real.Name] {
			t.Errorf("%s: estimated %d, evicted %d, want %d segments", real.Name, got, real.Segments["remote"], want[real.Name])
		}
	}
	if len(status.Topics) != len(want) || len(topics) != len(want) {
		t.Errorf("the mount has %d topics and the estimate %d, want %d", len(status.Topics), len(topics), len(want))
	}

	stored := status.Segments["remote"] + status.Segments["uploaded"]
	for _, real := range status.Topics {
		if real.LagBytes > 0 { // these segments follow when they are committed
			stored += real.Segments["sealed"]
		}
	}
	if stored != report.Store.Segments {
		t.Errorf("estimated %d segments in the store, uploaded %d", report.Store.Segments, stored)
	}
	return topics
}

func TestEstimateMatchesKafkaMount(t *testing.T) {
	w := newWorld(t, 3) // orders-0 has no time indexes
	checkpoint := "0\n11\norders 0 1000\nlagging 0 1\n"
	for name, hours := range map[string][]int{
		"aged-0": {72, 48, 2, 1}, "unordered-0": {72, 2, 48, 1}, "future-0": {72, -48, 1}, "linked-0": {72, 72, 72, 72},
		"sized-0": {1, 1, 1, 1}, "sized-1": {1, 1, 1}, "off-0": {72, 72}, "table-0": {72, 72}, "__consumer_offsets-0": {72, 72},
	} {
		w.agedPartition(name, hours...)
		checkpoint += strings.Replace(name, "-", " ", 1) + " 1000\n"
	}
	w.agedPartition("lagging-0", 72, 72, 72)
	w.write("recovery-point-offset-checkpoint", []byte(checkpoint))
	w.write("replication-offset-checkpoint", []byte(checkpoint))
	w.write("cleaner-offset-checkpoint", []byte("0\n1\ntable 0 1\n"))
	if err := os.Link(w.backingDir+"/linked-0/"+segment.FormatBaseOffset(1)+".log", w.backingDir+"/../backup"); err != nil {
		t.Fatal(err)
	}
	topics := w.compareEstimate(`
[[retention.topic]]
name = "sized"
local_retention_size = "50 KiB"
[[retention.topic]]
name = "off"
tiered_storage = false
`, map[string]int64{
		"orders": 2, "aged": 2, "unordered": 1, "future": 1, "linked": 1, "sized": 3, "lagging": 1, "off": 0, "table": 0, "__consumer_offsets": 0,
	})
	for name, why := range map[string]estimate.Reason{
		"orders": estimate.Active, "aged": estimate.Retention, "linked": estimate.HardLinks, "lagging": estimate.Checkpoint,
		"off": estimate.Rule, "table": estimate.Compacted, "__consumer_offsets": estimate.Internal, "sized": estimate.Indexes,
	} {
		if topics[name].StayBytes[why] == 0 {
			t.Errorf("%s: nothing stays for the reason %q: %v", name, why, topics[name].StayBytes)
		}
	}
	w.fails(1, []string{"already managed", "not mounted"}, "estimate", w.backingDir)
}

func TestEstimateMatchesIggyMount(t *testing.T) {
	w := emptyWorld(t)
	const dir = "streams/0/topics/1/partitions/0/"
	w.mkdirAll(dir)
	for i, start := 0, uint64(0); i < 4; i++ {
		log, index, next := segmenttest.Iggy(start, 4, 5, 200)
		w.write(dir+segment.FormatBaseOffset(start)+".log", log)
		w.write(dir+segment.FormatBaseOffset(start)+".index", index)
		start = next
	}
	const want = "At every startup, the server downloads 18 KiB before it serves, which takes about 1 second at an assumed 64 KiB/s."
	w.t.Setenv("TIERFS_FETCH_BANDWIDTH", "64 KiB/s")
	if got := w.must("estimate", "--local-retention", "24h", w.backingDir); !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
	w.t.Setenv("TIERFS_FETCH_BANDWIDTH", "unlimited")
	w.compareEstimate("", map[string]int64{"0/1": 3})
}

func TestEstimateMatchesGenericMount(t *testing.T) {
	w := emptyWorld(t)
	w.mkdirAll("events")
	for i, hours := range []time.Duration{72, 48, 2, 1} {
		name := "events/" + segment.FormatBaseOffset(uint64(i)) + ".log"
		w.write(name, []byte("a line\n"))
		if err := os.Chtimes(filepath.Join(w.backingDir, name), time.Time{}, time.Now().Add(-hours*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	w.compareEstimate("", map[string]int64{"events": 2})
}

func TestEstimateExplainsASmallNewDirectory(t *testing.T) {
	w := emptyWorld(t)
	w.agedPartition("orders-0", 72, 72)
	w.write("meta.properties", []byte("cluster.id=c\n"))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n1\norders 0 0\n"))
	}
	out := w.must("estimate", w.backingDir)
	for text, want := range map[string]bool{"once a minute": true, "fixed cost": true, "chunk cache": false, "storage 0.00": false} {
		if strings.Contains(out, text) != want {
			t.Errorf("%q present: want %v in\n%s", text, want, out)
		}
	}
}

func TestEstimateWithoutRoot(t *testing.T) {
	w := newWorld(t, 3)
	w.agedPartition("secret-0", 72, 72)
	estimateAsNobody := func() (string, int) {
		cmd := exec.Command("/proc/self/exe", "estimate", w.backingDir)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		out, _ := cmd.CombinedOutput() // the exit status tells
		return string(out), cmd.ProcessState.ExitCode()
	}
	chmod := func(path string, mode fs.FileMode) {
		if err := os.Chmod(filepath.Join(w.backingDir, path), mode); err != nil {
			t.Fatal(err)
		}
	}
	chmod("..", 0o755)
	chmod("../..", 0o755)
	if out, code := estimateAsNobody(); code != 0 || !strings.Contains(out, "\nsecret ") || !strings.Contains(out, "a month now") {
		t.Errorf("exit status %d:\n%s", code, out)
	}
	for _, path := range []string{"secret-0/" + segment.FormatBaseOffset(0) + ".timeindex", "secret-0"} {
		chmod(path, 0o700)
		out, code := estimateAsNobody()
		if code != 1 || !strings.Contains(out, "\norders ") || !strings.Contains(out, fmt.Sprintf("Not counted: %s/secret-0", w.backingDir)) {
			t.Errorf("%s is unreadable: exit status %d:\n%s", path, code, out)
		}
	}
}
