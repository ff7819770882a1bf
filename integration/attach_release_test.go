package integration

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
)

const (
	sourceTopicID, attachedTopicID = "AAAAAAAAAAAAAAAAAAAAAQ", "BBBBBBBBBBBBBBBBBBBBBQ"

	attachShift = 0x4321
	sourceEnd   = 40 * segmentsOf // the log end offset of t-0
)

// TestAttachOldBinaries shares a bucket with the released binaries. The volume "source" has the
// topic t and a backup, and "target" attaches t as u. Only the long form of the tests builds
// 0.1.0, which needs other versions of all libraries.
func TestAttachOldBinaries(t *testing.T) {
	old, store := binaryOfCommit(t, sharingRelease), fsStore(t)
	releases := []string{old}
	if soak() {
		releases = append(releases, firstRelease(t))
	}
	original := backedUpSource(t, store)
	target := namedPlain(t, store, "target", "d", 1, "")
	target.mount()
	target.attaches(original)
	config := "--config=" + target.daemon.Config()

	// Before the topic is created, the store has only the references of u-0.
	target.failsWith(old, "no partition", "restore", config, "--volume", "target", "--as", "early", t.TempDir())

	target.createsTopic()
	for _, release := range releases {
		target.failsWith(release, "cannot take the mount over", "upgrade", target.source)
	}
	target.allWhole()
	target.stop() // writes the manifests
	objects, files := target.keysBelow("tierfs"), target.stateAndSegments()
	for _, release := range releases {
		target.failsWith(release, ".tierfs/volume", "mount", config, target.source)
	}
	unchanged(t, files, target.stateAndSegments())
	target.failsWith(old, "later version", "restore", config, "--volume", "target", "--take-ownership", t.TempDir())
	for _, volume := range []string{"source", "target"} {
		target.failsWith(old, "does not know", "gc", config, "--yes", "--volume-is-gone", volume, volume)
	}
	unchanged(t, objects, target.keysBelow("tierfs"))

	// The old binary still seeds and restores the source, with the source's bytes.
	seeded := namedPlain(t, store, "seeded", "c", 2, "")
	seeded.daemon.SetBinary(old)
	seeded.mount()
	seeded.startsBroker()
	seeded.failsWith(old, "later version", "plant", seeded.source, "u-0")
	_, err := seeded.daemon.Do(seeded.ctx, "plant", seeded.source, "t-0")
	seeded.must(err)
	drill := namedPlain(t, store, "drill", "c", 3, "")
	drill.daemon.SetBinary(old)
	for _, name := range []string{"meta.properties", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		drill.must(os.Remove(drill.path(name)))
	}
	_, err = drill.daemon.Do(drill.ctx, "restore", "--config", drill.daemon.Config(), "--volume", "source", "--as", "drill", drill.source)
	drill.must(err)
	drill.mount()
	for _, p := range []*plain{seeded, drill} {
		maps.Copy(p.logs, original)
		p.allWhole()
	}

	target.mount()
	target.allWhole()
}

// namedPlain returns a fixture without partitions, for a broker of a cluster.
func namedPlain(t *testing.T, store rig.Store, volume, cluster string, node int, settings string) *plain {
	store.Settings = strings.Replace(store.Settings, "[store]\n", fmt.Sprintf("[store]\nvolume = %q\n", volume), 1)
	p := newPlain(t, store, settings)
	p.write("meta.properties", fmt.Appendf(nil, "version=1\nnode.id=%d\ncluster.id=%s\n", node, cluster))
	return p
}

// backedUpSource uploads t-0 and its tail, and returns the sealed segments by path. The batches have
// leader epochs and producer ids.
func backedUpSource(t *testing.T, store rig.Store) (sealed map[string][]byte) {
	p, r := namedPlain(t, store, "source", "c", 1, "[backup]\nenabled = true\ninterval = \"2 s\"\n"), rand.New(rand.NewPCG(1, 1))
	p.must(os.Mkdir(p.path("t-0"), 0o755))
	for start := uint64(0); start < sourceEnd; start += 40 {
		log, index := shifttest.Segment(r, start, false, shifttest.Sizes(r, 40, 8000)...)
		name := fmt.Sprintf("t-0/%020d", start)
		p.write(name+".log", log)
		p.write(name+".index", index)
		if start+40 < sourceEnd {
			p.logs[name+".log"] = log
		}
	}
	p.write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+sourceTopicID))
	p.write("t-0/leader-epoch-checkpoint", fmt.Appendf(nil, "0\n1\n%d 0\n", shifttest.Epoch))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.write(name, fmt.Appendf(nil, "0\n1\nt 0 %d\n", sourceEnd))
	}
	p.mount()
	p.evict()
	p.must(store.AwaitRecords(p.ctx, "c", "t", map[int32]int64{0: sourceEnd}))
	p.stop()
	return p.logs
}

// startsBroker starts a process that keeps the lock file open, as a running broker does. The caller
// may stop the process early.
//
// The test process must not open the file itself. `tierfs plant` takes all lock files of a process
// for the log directories of one broker, which would include those of parallel tests.
func (p *plain) startsBroker() (stop func()) {
	p.t.Helper()
	cmd := exec.Command("sh", "-c", `exec 3>"$1" && echo && exec cat`, "sh", p.view(".lock"))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	p.must(err)
	output, err := cmd.StdoutPipe()
	p.must(err)
	p.must(cmd.Start())
	stop = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			p.t.Errorf("the process with the lock file: %v", err)
		}
	})
	p.t.Cleanup(stop)
	_, err = output.Read(make([]byte, 1)) // the file is open
	p.must(err)
	return stop
}

// attaches prepares the source's t-0 as u-0, and lets the broker open it.
func (p *plain) attaches(original map[string][]byte) {
	p.t.Helper()
	stop := p.startsBroker()
	defer stop()
	plan, err := (&attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now(), Shift: attachShift,
		Source: attachplan.Source{Store: p.store.URL(), Prefix: "tierfs", SharePrefix: "tierfs", Cluster: "c"},
		Target: attachplan.Target{Cluster: "d"},
		Topics: []attachplan.Topic{{
			Name: "u", SourceName: "t", SourceID: sourceTopicID,
			Partitions: []attachplan.Partition{{Replicas: []int32{1}, End: sourceEnd}},
		}},
	}).Marshal()
	p.must(err)
	file := filepath.Join(p.t.TempDir(), "plan.json")
	p.must(os.WriteFile(file, plan, 0o600))
	_, err = p.daemon.Do(p.ctx, "attach", "--plan", file, p.source)
	p.must(err)
	active, err := os.OpenFile(p.view(fmt.Sprintf("u-0/%020d.log", sourceEnd)), os.O_RDWR, 0)
	p.must(err)
	p.must(active.Close())
	for name, log := range original {
		p.logs["u"+name[1:]] = shifttest.Served(log, attachShift)
	}
}

// createsTopic writes the topic id of u-0, as Kafka does.
func (p *plain) createsTopic() {
	name := p.view("u-0/partition.metadata")
	p.must(os.WriteFile(name+".tmp", []byte("version: 0\ntopic_id: "+attachedTopicID), 0o644))
	p.must(os.Rename(name+".tmp", name))
}

// stateAndSegments returns a picture of the backing directory without the cache, and without the
// directory that stops brokers, whose README each version writes in its own words.
func (p *plain) stateAndSegments() map[string]string {
	all := picture(p.t, p.path(""))
	maps.DeleteFunc(all, func(path, _ string) bool {
		return path == "/." || strings.HasPrefix(path, "/.tierfs/cache") || strings.Contains(path, "RUN-tierfs-mount-FIRST")
	})
	return all
}

// failsWith requires that a command of another binary fails with a message that contains want.
func (p *plain) failsWith(binary, want string, args ...string) {
	p.t.Helper()
	if out, err := p.daemon.DoWith(p.ctx, binary, args...); err == nil || !strings.Contains(err.Error(), want) {
		p.t.Errorf("%s %s: %s%v; want %q", binary, args[0], out, err, want)
	}
}
