//go:build ci

package compat

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// Version 0.4.0 takes an overtaken upload for a gap, and restores nothing without a flag. Its mount of
// the same disk uploads only the missing segment, and reads the objects with the new metadata.
func TestOldBinaryAfterOutOfOrderUploads(t *testing.T) {
	old := fixture.BinaryOfCommit(t, release040)
	t.Parallel()
	store, proxy := fixture.FaultyStore(t)
	p := fixture.NewPlain(t, store, fixture.ShortGraceSettings, "orders")
	p.Write("meta.properties", []byte("version=1\nnode.id=1\ncluster.id=C\n"))
	p.Write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Write(name, fixture.Checkpoint("orders-0")) // the earlier ones are older than the topic
	}
	hole := fixture.BaseName(p.BaseOffsets[1])
	proxy.HangIf(func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.URL.Path, hole) && strings.HasSuffix(r.URL.Path, ".log")
	})
	p.Mount()
	p.Eventually("two uploads", func() bool { return p.Metric("tierfs_uploads_total", "result", "ok") == 2 })
	volume := p.Status().Volume
	uploads := p.Live()
	p.Stop()
	proxy.HangIf(nil)

	config := "--config=" + p.Daemon.Config()
	p.FailsWith(old, "offsets 40 to 79 are missing", "restore", config, "--volume", volume, "--as", "old", t.TempDir())
	p.FailsWith(old, "ffsets 40 to 79", "cat", config, "orders")

	// This version ends the log before the hole, unless the operator wants the later segments.
	for gaps, want := range map[string]int{"cut": 1, "keep": 2} {
		clone := fixture.NewPlain(t, store, "")
		if gaps == "keep" {
			clone.ExpectedFindings = []string{"offsets 40 to 79 have no usable copy"}
		}
		for _, name := range []string{"meta.properties", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
			p.Must(os.Remove(clone.Path(name)))
		}
		out, err := p.Daemon.Do(p.Ctx, "restore", config, "--volume", volume, "--as", gaps, "--gaps", gaps, clone.BackingDir)
		p.Must(err)
		restored, err := filepath.Glob(clone.Path("orders-0/*.remote"))
		if err != nil || len(restored) != want {
			t.Errorf("--gaps %s has restored %v: %v\n%s", gaps, restored, err, out)
		}
		if strings.Contains(out, "whose upload had not finished") != (gaps == "cut") {
			t.Errorf("--gaps %s says:\n%s", gaps, out)
		}
	}

	p.Daemon.SetBinary(old)
	p.Mount()
	p.Evict()
	p.VerifyAll()
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("check finds %v", findings)
	}
	if objects, err := store.Objects("/orders-0/", ".log"); err != nil || len(objects) != 3 {
		t.Errorf("the store has the segments %v: %v", objects, err)
	}
	now := p.Live()
	for upload := range uploads {
		if now[upload] == "" {
			t.Errorf("%s is no longer in use", upload)
		}
	}
	p.Stop()
	p.Daemon.SetBinary(fixture.Binary)
}
