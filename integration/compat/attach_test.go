//go:build nightly

package compat

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
)

const (
	attachedTopicID = "BBBBBBBBBBBBBBBBBBBBBQ"

	attachShift = 0x4321
	sourceEnd   = 40 * fixture.SegmentsPerPartition // the log end offset of t-0
)

// TestAttachOldBinaries shares a bucket with the released binaries. The volume "source" has the
// topic t and a backup, and "target" attaches t as u. Only the long form of the tests builds
// 0.1.0, which needs other versions of all libraries.
func TestAttachOldBinaries(t *testing.T) {
	old, store := fixture.BinaryOfCommit(t, fixture.SharingRelease), fixture.FSStore(t)
	releases := []string{old}
	if fixture.Soak() {
		releases = append(releases, firstRelease(t))
	}
	original := backedUpSource(t, store)
	target := fixture.NamedPlain(t, store, "target", "d", 1, "")
	target.Mount()
	attachTopic(target, original)
	config := "--config=" + target.Daemon.Config()

	// Before the topic is created, the store has only the references of u-0.
	target.FailsWith(old, "no partition", "restore", config, "--volume", "target", "--as", "early", t.TempDir())

	writeTopicID(target)
	for _, release := range releases {
		target.FailsWith(release, "cannot take the mount over", "upgrade", target.BackingDir)
	}
	target.VerifyAll()
	target.Stop() // writes the manifests
	objects, files := target.KeysWithPrefix("tierfs"), stateAndSegments(target)
	for _, release := range releases {
		target.FailsWith(release, ".tierfs/volume", "mount", config, target.BackingDir)
	}
	fixture.Unchanged(t, files, stateAndSegments(target))
	target.FailsWith(old, "later version", "restore", config, "--volume", "target", "--take-ownership", t.TempDir())
	for _, volume := range []string{"source", "target"} {
		target.FailsWith(old, "does not know", "gc", config, "--yes", "--volume-is-gone", volume, volume)
	}
	fixture.Unchanged(t, objects, target.KeysWithPrefix("tierfs"))

	// The old binary still seeds and restores the source, with the source's bytes.
	seeded := fixture.NamedPlain(t, store, "seeded", "c", 2, "")
	seeded.Daemon.SetBinary(old)
	seeded.Mount()
	startFakeBroker(seeded)
	seeded.FailsWith(old, "later version", "plant", seeded.BackingDir, "u-0")
	_, err := seeded.Daemon.Do(seeded.Ctx, "plant", seeded.BackingDir, "t-0")
	seeded.Must(err)
	clone := fixture.NamedPlain(t, store, "clone", "c", 3, "")
	clone.Daemon.SetBinary(old)
	for _, name := range []string{"meta.properties", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		clone.Must(os.Remove(clone.Path(name)))
	}
	_, err = clone.Daemon.Do(clone.Ctx, "restore", "--config", clone.Daemon.Config(), "--volume", "source", "--as", "clone", clone.BackingDir)
	clone.Must(err)
	clone.Mount()
	for _, p := range []*fixture.Plain{seeded, clone} {
		maps.Copy(p.Logs, original)
		p.VerifyAll()
	}

	target.Mount()
	target.VerifyAll()
}

// backedUpSource uploads t-0 and its tail, and returns the sealed segments by path. The batches have
// leader epochs and producer ids.
func backedUpSource(t *testing.T, store rig.Store) (sealed map[string][]byte) {
	p, r := fixture.NamedPlain(t, store, "source", "c", 1, "[backup]\nenabled = true\ninterval = \"2 s\"\n"), rand.New(rand.NewPCG(1, 1))
	p.Must(os.Mkdir(p.Path("t-0"), 0o755))
	for start := uint64(0); start < sourceEnd; start += 40 {
		log, index := shifttest.Segment(r, start, false, shifttest.Sizes(r, 40, 8000)...)
		name := fmt.Sprintf("t-0/%020d", start)
		p.Write(name+".log", log)
		p.Write(name+".index", index)
		if start+40 < sourceEnd {
			p.Logs[name+".log"] = log
		}
	}
	p.Write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+fixture.SourceTopicID))
	p.Write("t-0/leader-epoch-checkpoint", fmt.Appendf(nil, "0\n1\n%d 0\n", shifttest.Epoch))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Write(name, fmt.Appendf(nil, "0\n1\nt 0 %d\n", sourceEnd))
	}
	p.Mount()
	p.Evict()
	p.Must(store.AwaitRecords(p.Ctx, "c", "t", map[int32]int64{0: sourceEnd}))
	p.Stop()
	return p.Logs
}

// attachTopic prepares the source's t-0 as u-0, and lets the broker open it.
func attachTopic(p *fixture.Plain, original map[string][]byte) {
	p.T.Helper()
	stop := startFakeBroker(p)
	defer stop()
	plan, err := (&attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now(), Shift: attachShift,
		Source: attachplan.Source{Store: p.Store.URL(), Prefix: "tierfs", SharePrefix: "tierfs", Cluster: "c"},
		Target: attachplan.Target{Cluster: "d"},
		Topics: []attachplan.Topic{{
			Name: "u", SourceName: "t", SourceID: fixture.SourceTopicID,
			Partitions: []attachplan.Partition{{Replicas: []int32{1}, End: sourceEnd}},
		}},
	}).Marshal()
	p.Must(err)
	file := filepath.Join(p.T.TempDir(), "plan.json")
	p.Must(os.WriteFile(file, plan, 0o600))
	_, err = p.Daemon.Do(p.Ctx, "attach", "--plan", file, p.BackingDir)
	p.Must(err)
	active, err := os.OpenFile(p.View(fmt.Sprintf("u-0/%020d.log", sourceEnd)), os.O_RDWR, 0)
	p.Must(err)
	p.Must(active.Close())
	for name, log := range original {
		p.Logs["u"+name[1:]] = shifttest.Served(log, attachShift)
	}
}

// writeTopicID writes the topic id of u-0, as Kafka does.
func writeTopicID(p *fixture.Plain) {
	name := p.View("u-0/partition.metadata")
	p.Must(os.WriteFile(name+".tmp", []byte("version: 0\ntopic_id: "+attachedTopicID), 0o644))
	p.Must(os.Rename(name+".tmp", name))
}
