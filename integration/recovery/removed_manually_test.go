//go:build nightly

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
)

// TestRemoveFilesOfStoppedBroker removes old segments of one topic and the directory of another.
// The broker then starts, and uses the second topic's offsets again.
func TestRemoveFilesOfStoppedBroker(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := operator{fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own"), t.TempDir()}
	topics := map[string]*ledger.Ledger{"cleaned": o.Create("cleaned", 1, 0), "removed": o.Create("removed", 1, 0)}
	for name, l := range topics {
		o.Write(name, l, false, 6000)
		o.BackedUp(name, l)
	}
	o.Evict()
	at := o.saved().Format(time.RFC3339Nano)

	o.Must(o.Broker.Stop())
	bases := basesOf(o.Node, "cleaned")
	for _, base := range bases[:len(bases)-2] {
		o.Must(os.Remove(filepath.Join(o.View(), "cleaned-0", backing.SegmentName(uint64(base)))))
	}
	fixture.RunIn(t, o.View(), "rm -rf removed-0")
	o.Must(o.Broker.Start(o.Ctx))
	later := ledger.New(1, 0)
	o.Write("removed", later, false, 1200)
	o.Must(store.AwaitRecords(o.Ctx, o.ID, "removed", o.Offsets("removed", later).End))
	awaitManifest(o.Node, o.Status().Volume, "cleaned", bases[len(bases)-2:])

	served := 6000 - int(bases[len(bases)-2])
	o.Eventually("the log in the store begins where the broker's does", func() (bool, error) {
		r, err := o.Daemon.Run(o.Ctx, "cat", "--from", store.URL(), "cleaned")
		return r.Code == 0 && strings.Count(r.Stdout, "\n") == served, err
	})

	for name, l := range topics {
		if n := strings.Count(o.Tierfs("cat", "--from", store.URL(), "--at", at, name), "\n"); n != 6000 {
			t.Errorf("cat --at prints %d records of %s", n, name)
		}
		t.Log(o.Tierfs(o.AttachArgs(store, "own", "--topic", name, "--at", at, "--rename", name+"="+name+"-copy", "--skip-groups", o.View())...))
		if n := o.Matches(name+"-copy", l); n != 6000 {
			t.Errorf("the copy of %s has %d records", name, n)
		}
	}
	o.Eventually("the current log has none of the removed records", func() (bool, error) {
		r, err := o.Daemon.Run(o.Ctx, "cat", "--from", store.URL(), "--include-removed", "removed")
		return r.Code == 0 && strings.Count(r.Stdout, "\n") == 1200, err
	})

	// A recovery point from the broker's startup can lack the offsets that would show the removal.
	o.saved()
	o.MustDo("trim", "topic=cleaned", "offset=5999")
	o.Eventually("the status finds the lost records in the store", func() (bool, error) {
		r, err := o.Daemon.Run(o.Ctx, "status", o.View())
		found := strings.Contains(r.Stdout, "the records can be recovered until")
		return found && !strings.Contains(r.Stdout, "has not found"), err
	})
}

// TestEmptyAllLogDirectories runs rm -rf on the mounts of three stopped brokers. It attaches their
// topics to a new cluster, and then restores the brokers, whose controller has survived.
func TestEmptyAllLogDirectories(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 4)
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "emptied")
	o.Settings += fixture.PromptManifests
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "emptied")
	topics := map[string]*ledger.Ledger{
		"payments": s.Create("payments", 2, 0, "replication=3"),
		"profiles": s.Create("profiles", 1, 300, "replication=3"),
		"single":   s.Create("single", 3, 0),
		"quiet":    s.Create("quiet", 1, 0, "replication=3"),
	}
	for name, records := range map[string]int{"payments": 3600, "profiles": 2400, "single": 3600, "quiet": 6} {
		s.Write(name, topics[name], name == "payments", records)
	}
	awaitCleaned(s.Node, "profiles", 1)
	c.Evict()
	offsets := s.SavedRead("billing", "single", topics["single"], 900)
	for name, l := range topics {
		s.BackedUp(name, l)
	}

	c.MustEach(func(r *rig.Rig) error { return r.Broker.Stop() })
	for _, f := range c.Nodes {
		fixture.RunIn(t, f.View(), "rm -rf ./* ./.[!.]*")
	}
	for _, f := range c.Nodes {
		volume := f.Status().Volume
		f.Eventually("the volume's manifest is empty", func() (bool, error) {
			return slices.ContainsFunc(manifests[bucket.VolumeManifest](f, volume, "", "manifest"), func(m bucket.VolumeManifest) bool {
				return len(m.Logs)+len(m.Partitions) == 0
			}), nil
		})
	}
	listed := s.Tierfs("topics", "--from", store.URL())
	if strings.Count(listed, "files removed on all disks, kept until") != len(topics) {
		t.Errorf("the topics are\n%s", listed)
	}

	t.Run("attach", func(t *testing.T) {
		o := fixture.BackupOptions(store, "new")
		o.FirstNode = 7
		target := fixture.StartSite(t, o, "new")
		t.Log(target.Tierfs(target.AttachArgs(store, "emptied", "--replication-factor", "1", target.View())...))
		for name, l := range topics {
			target.Attached(name, l, 0)
		}
		target.Resumes("billing", "single", topics["single"], offsets)
	})

	volumes := map[*fixture.Node]string{}
	for _, f := range c.Nodes {
		volumes[f] = f.Status().Volume
		f.Must(f.Daemon.Stop())
		f.Must(f.Daemon.Start(f.Ctx)) // a daemon that has never seen the broker's files
		f.Must(f.Daemon.Stop())
		m := manifests[bucket.VolumeManifest](f, volumes[f], "", "manifest")[0]
		if m.Files[bucket.MetaFile] == nil || m.Files[bucket.WatermarkFile] != nil {
			t.Errorf("the manifest of broker %d has %q", c.ID(f), m.Files)
		}
	}
	c.Nodes[0].Wipe() // the others keep their .tierfs
	for f, volume := range volumes {
		older := fmt.Sprint("--older=", f != c.Nodes[0])
		r, err := f.Daemon.Run(f.Ctx, "restore", "--config", f.Daemon.Config(), "--volume", volume, "--broker-only", older, f.BackingDir)
		f.Must(err)
		lacksOnlyGroups := r.Code == 1 && strings.Contains(r.Stderr, "the consumer groups have no offsets")
		if !lacksOnlyGroups || strings.Contains(r.Stdout, "not in the store") || strings.Contains(r.Stdout, "kafka-storage.sh format") {
			t.Errorf("the restore of broker %d ends with %+v", c.ID(f), r)
		}
	}
	c.MustEach(func(r *rig.Rig) error { return r.Up(c.Ctx) })
	c.AwaitInSync()
	for broker := range c.Nodes {
		for _, name := range []string{"payments", "profiles", "quiet"} {
			c.MustDo("lead", "topic="+name, fmt.Sprint("broker=", broker+1))
			s.Matches(name, topics[name])
		}
	}
	s.Matches("single", topics["single"])
}
