//go:build nightly

package iggy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
)

// Version 0.4.0 restores from a manifest with unknown files as it does from its own: without them.
func TestReleaseIgnoresUnknownFiles(t *testing.T) {
	old, err := built.Get(t.Context(), binaries.Commit("ae4d5a9"))
	if err != nil {
		t.Fatal(err)
	}
	t.Parallel()
	m := newTopic(t, 3500)
	sealed, revision := m.sealed(0), filepath.Join(m.partition(0), "created.revision")
	m.must(os.WriteFile(revision, make([]byte, 8), 0o644))
	m.unmount()
	m.loseDisk()
	_, err = m.daemon.DoWith(m.ctx, old, m.restoreArgs()...)
	m.must(err)
	if _, err := os.Stat(revision); !os.IsNotExist(err) {
		t.Errorf("the unknown file: %v", err)
	}
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.wantAll(0, sealed[0], sealed[1])
}
