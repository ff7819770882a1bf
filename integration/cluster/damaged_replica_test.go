//go:build nightly

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestDamagedReplica flips a bit that no batch checksum covers on the disk of the replica that uploads
// first. The bytes are never shared, and both replicas end up with what the broker wrote.
func TestDamagedReplica(t *testing.T) {
	bucket := t.TempDir()
	store := rig.FS(bucket)
	var all []*fixture.Plain
	for node := 1; node <= 2; node++ {
		p := fixture.NamedPlain(t, store, fmt.Sprint("v", node), "replicas", node, "")
		p.Must(os.Mkdir(p.Path("t-0"), 0o755))
		p.Write("t-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n"))
		p.Write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
		for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
			p.Write(name, []byte("0\n1\nt 0 1000\n"))
		}
		all = append(all, p)
	}
	damaged, healthy := all[0], all[1]
	victim := "t-0" + fixture.BaseName(0) + ".log"

	// A file in place of the partition's folders stops the upload after the running digest is complete.
	obstacle := filepath.Join(bucket, "tierfs/_shared/replicas/t-0")
	damaged.Must(os.MkdirAll(filepath.Dir(obstacle), 0o755))
	damaged.Must(os.WriteFile(obstacle, nil, 0o644))
	damaged.Mount()
	damaged.Roll("t-0")
	damaged.Roll("t-0")
	damaged.Eventually("the upload fails", func() bool { return strings.Contains(damaged.Daemon.Log().Text(), "upload failed") })

	file, err := os.OpenFile(damaged.Path(victim), os.O_WRONLY, 0)
	damaged.Must(err)
	_, err = file.WriteAt([]byte{1}, 15)
	damaged.Must(err)
	damaged.Must(file.Close())
	damaged.Must(os.Remove(obstacle))

	// The damaged replica is alone so far, and uploads its own bytes.
	damaged.Eventually("the segment is uploaded", func() bool { return len(damaged.Live()) == 1 })
	shared, err := store.Objects("/_shared/", ".log")
	damaged.Must(err)
	claims, err := store.Objects("/_shared/", "claim.1")
	damaged.Must(err)
	status, err := damaged.Daemon.Run(damaged.Ctx, "status", damaged.BackingDir)
	damaged.Must(err)
	if len(shared)+len(claims) > 0 || !strings.Contains(status.Stdout, "damaged before its upload") {
		t.Fatalf("shared objects %v, claims %v, status %s", shared, claims, status.Stdout)
	}

	healthy.Mount()
	healthy.Roll("t-0")
	healthy.Roll("t-0")
	healthy.Evict()
	damaged.Stop() // both manifests are in the store after an unmount
	healthy.Stop()
	healthy.Mount()
	if findings := healthy.Check("--deep"); len(findings) > 0 {
		t.Errorf("findings of the healthy replica: %v", findings)
	}

	records, err := healthy.Daemon.Do(healthy.Ctx, "cat", "--config", healthy.Daemon.Config(), "t")
	if n := strings.Count(records, "\n"); n != 40 || err != nil {
		t.Errorf("cat prints %d records: %v", n, err)
	}

	damaged.Mount()
	damaged.Evict()
	for _, p := range all {
		p.VerifySegment(victim)
		if findings := p.Check("--deep"); len(findings) > 0 {
			t.Errorf("findings: %v", findings)
		}
	}
}
