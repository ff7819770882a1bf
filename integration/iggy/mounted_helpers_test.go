//go:build system

package iggy

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// mounted is a world with tierfs over the data directory, or over its streams directory.
type mounted struct {
	*world
	daemon *daemon.Daemon
	store  *store
	point  string // the mount point
	volume string // the id
}

// newMounted mounts with further lines of [mount], and with other tables of settings.
func newMounted(t *testing.T, config iggyserver.Config, mount string, settings ...string) *mounted {
	t.Helper()
	return newNode(t, startStore(t), config, mount, settings...)
}

// newNode is newMounted on a store that others may use, too. The test ends with a `tierfs check`
// that must find nothing.
func newNode(t *testing.T, store *store, config iggyserver.Config, mount string, settings ...string) *mounted {
	t.Helper()
	w := newWorld(t, config)
	return w.mountAt(w.config.Dir, store, mount, settings...)
}

// mountAt is newNode for any mount point.
func (w *world) mountAt(point string, store *store, mount string, settings ...string) *mounted {
	t := w.t
	t.Helper()
	program, err := built.Get(t.Context(), binaries.CrashPoints)
	if err != nil {
		t.Fatal(err)
	}
	m := &mounted{world: w, store: store, point: point}
	m.daemon, err = daemon.New(daemon.Options{
		Binary: program, Dir: filepath.Join(m.root, "tierfs"), BackingDir: point, Env: []string{"TIERFS_STORE_S3_SECRET_KEY=secret"},
		Mount: mount,
		Settings: fmt.Sprintf("[store]\nbackend = \"s3\"\nshare = %q\n[store.s3]\nbucket = %q\nregion = \"here\"\nendpoint = %q\naccess_key = \"key\"\n", store.share, s3test.Bucket, store.server.URL) +
			strings.Join(settings, "\n"),
	})
	m.must(err)
	t.Cleanup(func() {
		if m.server != nil {
			_ = m.server.Kill()
			m.server = nil
		}
		if err := m.daemon.Close(); err != nil {
			t.Error(err)
		}
		if !t.Failed() && !t.Skipped() {
			if err := m.daemon.Consistent(point); err != nil {
				t.Error(err)
			}
		}
		// Otherwise the test's directory could not be removed.
		if dir, err := os.Open(filepath.Join(m.config.Dir, "runtime")); err == nil {
			if err := backing.RemoveWipeGuard(int(dir.Fd())); err != nil {
				t.Error(err)
			}
			_ = dir.Close()
		}
		if t.Failed() {
			t.Log(m.daemon.Log().Tail(60))
		}
	})
	m.must(m.daemon.Start(m.ctx))
	s, err := m.daemon.Status(m.ctx)
	m.must(err)
	m.volume = s.Volume
	return m
}

// tierfs runs a command that has to succeed.
func (m *mounted) tierfs(args ...string) string {
	m.t.Helper()
	out, err := m.daemon.Do(m.ctx, args...)
	m.must(err)
	return out
}

// evict forces checkpoints, uploads and evicts all eligible segments, and returns the total number of evicted segments.
func (m *mounted) evict() int64 {
	m.t.Helper()
	m.checkpoint()
	m.tierfs("evict", "--all", m.point)
	return m.evicted()
}

func (m *mounted) evicted() int64 {
	m.t.Helper()
	s, err := m.daemon.Status(m.ctx)
	m.must(err)
	return s.Segments["remote"]
}

// remount stops everything and mounts again, so that the kernel has no page left.
func (m *mounted) remount() {
	m.t.Helper()
	if m.server != nil {
		m.stop()
	}
	m.must(m.daemon.Stop())
	m.must(m.daemon.Start(m.ctx))
}

// awaitUploads waits until that many segments are in the store. Unlike evict, it writes no manifest.
func (m *mounted) awaitUploads(segments int64) {
	m.t.Helper()
	wait.Eventually(m.t, "the uploads", func() bool {
		s, err := m.daemon.Status(m.ctx)
		return err == nil && s.Segments["sealed"] == 0 && s.Segments["uploaded"]+s.Segments["remote"] == segments
	})
}

func (m *mounted) wantNoProblem(step string) {
	m.t.Helper()
	problems, err := m.daemon.Problems(m.ctx)
	m.must(err)
	if m.isDevelopmentBranch() {
		problems = slices.DeleteFunc(problems, func(p status.Problem) bool { return p.Code == "format-untested" })
	}
	if len(problems) > 0 {
		m.t.Errorf("%s, the status has %+v", step, problems)
	}
}

// isDevelopmentBranch reports whether the server that has run is later than the release, and can tier topics itself.
func (w *world) isDevelopmentBranch() bool {
	format, _ := os.ReadFile(filepath.Join(w.config.Dir, "storage-format")) // missing before the first start
	return strings.HasPrefix(string(format), "IGGY-METADATA-SEGMENTS-")
}
