//go:build nightly

package coldread

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestFioEngines has 256 jobs with up to 512 outstanding READs use each of fio's engines in each layout.
func TestFioEngines(t *testing.T) {
	t.Parallel()
	engines := []string{"sync", "psync", "vsync", "pvsync", "pvsync2", "libaio", "io_uring", "mmap", "posixaio", "splice"}
	for l, layout := range []string{"kafka", "iggy", "generic"} {
		t.Run(layout, func(t *testing.T) {
			v := newSlowVolume(t, layout)
			for e, engine := range engines {
				for direct := range 2 {
					// The layouts together cover both patterns and both latencies for each engine and mode.
					pattern := []string{"read", "randread"}[(l+e+direct)%2]
					latency := []time.Duration{350 * time.Millisecond, 100 * time.Millisecond}[(l+e)%3/2]
					t.Run(fmt.Sprintf("%s,direct=%d", engine, direct), func(t *testing.T) {
						v := slowVolume{v.In(t), v.store, v.segment}
						v.store.Latency(latency)
						flags := []string{"--rw=" + pattern, "--bs=64k", "--iodepth=2", "--ioengine=" + engine, fmt.Sprint("--direct=", direct)}
						if engine == "mmap" { // it ignores the offset, so all jobs would read the first part
							flags = append(flags, "--rw=randread", "--offset_increment=0", fmt.Sprint("--size=", fioBytes), "--io_size=128k")
						}
						v.fio(256, flags...)
					})
				}
			}
			v.Stop()
		})
	}
}

// TestToolsOnASlowStore has six copies of a tool read a partition each, which is more than
// fetch.max_blocked.
func TestToolsOnASlowStore(t *testing.T) {
	t.Parallel()
	topics := []string{"large-a", "large-b", "large-c", "large-d", "large-e", "large-f"}
	store, faults := fixture.FaultyStore(t)
	p := fixture.NewPlain(t, store, "", topics...)
	p.Mount()
	p.Evict()
	throttle(t, faults)
	faults.Latency(350 * time.Millisecond)

	copyWith := func(script string) func(*fixture.Plain, string) error {
		return func(p *fixture.Plain, topic string) error { return verifyCopy(p, topic, script) }
	}
	for name, tool := range map[string]func(p *fixture.Plain, topic string) error{
		"tar":            copyWith(`set -o pipefail; tar -c "$0" | tar -x -C "$1"`),
		"rsync":          copyWith(`rsync -a "$0" "$1"`),
		"kafka-dump-log": verifyDump,
	} {
		t.Run(name, func(t *testing.T) {
			p := p.In(t)
			dropCaches(p)

			var all sync.WaitGroup
			for _, topic := range topics {
				all.Go(func() {
					if err := tool(p, topic); err != nil {
						t.Errorf("%s: %v", topic, err)
					}
				})
			}
			all.Wait()
		})
	}

	if log := p.Daemon.Log().Text(); strings.Contains(log, "request failed") {
		t.Error("a read has failed")
	}
	p.Stop()
}

// verifyCopy runs a script that copies the partition $0 into the directory $1, and compares the segments.
func verifyCopy(p *fixture.Plain, topic, script string) error {
	target := p.T.TempDir()
	cmd := exec.CommandContext(p.Ctx, "bash", "-c", script, topic+"-0", target)
	cmd.Dir = p.BackingDir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}

	for _, name := range p.SegmentsIn(topic) {
		got, err := os.ReadFile(filepath.Join(target, name))
		if err != nil {
			return err
		}
		if !bytes.Equal(got, p.Logs[name]) {
			return fmt.Errorf("the copy of %s differs", name)
		}
	}
	return nil
}

// verifyDump runs the class of kafka-dump-log.sh, and counts the valid batches of a large partition.
func verifyDump(p *fixture.Plain, topic string) error {
	var files []string
	for _, name := range p.SegmentsIn(topic) {
		files = append(files, p.View(name))
	}

	out, err := fixture.Install.Tool(p.Ctx, "org.apache.kafka.tools.DumpLogSegments", "--files", strings.Join(files, ","))
	if err != nil {
		return err
	}
	if n := strings.Count(out, "isvalid: true"); n != 500*len(files) {
		return fmt.Errorf("%d valid batches", n)
	}
	return nil
}

// TestBrokerBesideFio has a producer and a cold consumer use a broker while 64 jobs of fio keep 512 READs
// of another topic waiting. Nothing fails.
func TestBrokerBesideFio(t *testing.T) {
	t.Parallel()
	const records = 6000 // of 8 KiB, which is more than fioBytes
	store, faults := fixture.FaultyStore(t)
	f := fixture.NewNode(t, store, rig.Options{Settings: "[cache]\nsize = \"16 MiB\"\nchunk_size = \"1 MiB\"\n"})
	f.MustUp()
	f.MustDo("create", "topic=hot")
	for _, topic := range []string{"scanned", "consumed"} {
		f.MustDo("create", "topic="+topic, "min=8192", "max=8192", "config.segment.bytes=41943040")
		f.MustDo("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
	}
	f.Evict()
	f.Must(f.DropPages())
	throttle(t, faults)
	faults.Latency(350 * time.Millisecond)

	// The cache is smaller than the data, so the jobs never stop waiting for the store.
	segment := filepath.Join(f.View(), "scanned-0", fixture.BaseName(0)+".log")
	fio := exec.CommandContext(f.Ctx, "fio", fioArgs(segment, 64,
		"--thread", "--rw=randread", "--bs=4k", "--ioengine=libaio", "--direct=1", "--iodepth=8", "--time_based", "--runtime=1h")...)
	var out bytes.Buffer
	fio.Stdout = &out
	fio.Stderr = &out
	f.Must(fio.Start())
	f.Eventually("fio waits", func() (bool, error) { return f.Metric("tierfs_cold_reads_waiting") > 256, nil })

	load := f.Go("produce", "topic=hot", fmt.Sprint("rate=", calmRate))
	consumed, err := f.Go("consume", "topic=consumed", "stall=300000").Wait(f.Ctx)
	if err != nil || consumed["records"] != strconv.Itoa(records) {
		t.Errorf("the consumer: %v, %v", consumed, err)
	}
	f.Must(load.More(f.Ctx, calmRate))
	produced, err := load.Stop(f.Ctx)
	if err != nil || produced.Int("failed") != 0 || produced.Duration("longest_ms") >= coldLimit {
		t.Errorf("the producer: %v, %v", produced, err)
	}
	t.Logf("consumed %v, produced %v, while %v reads wait", consumed, produced, f.Metric("tierfs_cold_reads_waiting"))

	f.Must(fio.Process.Signal(os.Interrupt))
	_ = fio.Wait() // the signal sets its exit status
	if !strings.Contains(out.String(), "err= 0") || strings.Contains(out.String(), "io_u error") {
		t.Errorf("fio: %.2000s", &out)
	}
	f.CheckOnline()
}

// TestDeepQueues has fio queue more reads than the kernel's queue usually holds, and then more than it
// can grow to. Nothing fails.
func TestDeepQueues(t *testing.T) {
	t.Parallel()
	v := newSlowVolume(t, "kafka")
	v.store.Latency(30 * time.Millisecond)
	v.store.Bandwidth(2 << 20) // reads wait for seconds, although the store is never silent

	for _, jobs := range []int{40, 128} {
		v.fio(jobs, "--rw=randread", "--bs=4k", "--ioengine=libaio", "--direct=1", "--iodepth=64", "--size=256k", "--offset_increment=256k")
	}
	v.Stop()
}
