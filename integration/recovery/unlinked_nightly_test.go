//go:build nightly

package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// withAndWithoutBackup runs a test on two sites.
func withAndWithoutBackup(t *testing.T, test func(s unlinkSite, backup bool)) {
	for name, backup := range map[string]bool{"backup": true, "no backup": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(startUnlinkSite(t, backup), backup)
		})
	}
}

// TestEvictRestoresUnlinkedSegmentsWithBackup removes middle segments under a running broker.
func TestEvictRestoresUnlinkedSegmentsWithBackup(t *testing.T) {
	t.Parallel()
	startUnlinkSite(t, true).repairBeforeRestart()
}

// TestUnlinkedSegmentsOutlastRestarts removes middle segments, and restarts everything before the
// repair. Kafka deletes the orphaned index files at its startup, so the repair must restore them too.
func TestUnlinkedSegmentsOutlastRestarts(t *testing.T) {
	t.Parallel()
	withAndWithoutBackup(t, func(s unlinkSite, _ bool) {
		names := s.unlinkMiddle()
		s.awaitError("after rm")

		s.Must(s.Broker.Stop())
		s.Must(s.Daemon.Stop())
		s.wantFindings(names)
		s.Must(s.Daemon.Start(s.Ctx))
		s.awaitError("after an unmount")

		s.Must(s.Broker.Start(s.Ctx))
		s.requireHoles(names)
		s.killDaemon()
		s.awaitError("after the broker's restart")
		s.wantFindings(names)

		// The running broker would not notice the segments.
		s.wantFailure([]string{"stop the broker"}, "evict")
		s.awaitError("after the refused repair")

		s.Must(s.Broker.Stop())
		s.T.Log(s.Tierfs("evict", s.View()))
		s.checkHealthy()
		for _, name := range names {
			for _, suffix := range []string{".index", ".timeindex", ".txnindex"} {
				if !s.hasSidecar(name, suffix) {
					s.T.Errorf("the repair has not restored the %s of %s", suffix, name)
				}
			}
		}

		s.Must(s.Broker.Start(s.Ctx))
		s.checkAllServed()
		s.checkHealthy()
	})
}

// TestSegmentsRemovedWhileUnmounted removes all files of middle segments from the backing directory, so that
// only the stored manifests name their objects. The broker then starts together with the mount.
func TestSegmentsRemovedWhileUnmounted(t *testing.T) {
	t.Parallel()
	withAndWithoutBackup(t, func(s unlinkSite, _ bool) {
		var names []string
		for topic := range s.ledgers {
			names = append(names, segmentFile(topic, basesOf(s.Node, topic)[2]))
		}
		s.Must(s.Broker.Stop())
		s.Must(s.Daemon.Stop())

		for _, name := range names {
			files, err := filepath.Glob(filepath.Join(s.BackingDir, strings.TrimSuffix(name, "log")+"*"))
			s.Must(err)
			for _, file := range files {
				s.Must(os.Remove(file))
			}
		}

		s.Must(s.Daemon.Start(s.Ctx))
		s.Must(s.Broker.Start(s.Ctx))
		s.requireHoles(names)
		s.awaitError("after the mount")

		s.Must(s.Broker.Stop())
		s.T.Log(s.Tierfs("evict", s.View()))
		s.Must(s.Broker.Start(s.Ctx))
		s.checkAllServed()
		s.Eventually("check passes", func() (bool, error) {
			r, err := s.Daemon.Run(s.Ctx, "check", "--deep", s.View())
			return r.Code == 0, err
		})
		s.checkHealthy()
	})
}

// requireHoles ends the test unless the broker serves its logs without these segments, and has deleted
// their index files.
func (s unlinkSite) requireHoles(segments []string) {
	s.T.Helper()
	for topic, l := range s.ledgers {
		if _, err := l.Verify(s.Ctx, s.Topic(topic)); !errors.Is(err, ledger.ErrMismatch) {
			s.T.Fatalf("%s has no hole: %v", topic, err)
		}
	}
	for _, name := range segments {
		if s.hasSidecar(name, ".index") || s.hasSidecar(name, ".txnindex") {
			s.T.Fatalf("Kafka has kept the index files of %s", name)
		}
	}
}

// TestUnlinkedOldestSegments removes the oldest segments under a broker that continues to serve them.
// A command on the unmounted directory brings them back. If the broker starts without them instead,
// the operator has accepted the removal.
func TestUnlinkedOldestSegments(t *testing.T) {
	t.Parallel()
	withAndWithoutBackup(t, func(s unlinkSite, backup bool) {
		s.unlinkOldest()
		s.checkAllServed()
		s.awaitError("after rm")
		if backup {
			s.AwaitNewPoint()
		}

		s.Must(s.Broker.Stop())
		s.Must(s.Daemon.Stop())
		s.T.Log(s.Tierfs("restore", "--older", "--config", s.Daemon.Config(), s.BackingDir))
		s.Must(s.Daemon.Start(s.Ctx))
		s.Must(s.Broker.Start(s.Ctx))
		s.checkAllServed()
		s.checkHealthy()

		s.unlinkOldest()
		s.awaitError("after the second rm")
		s.restartBroker()
		for topic, l := range s.ledgers {
			if start := s.Offsets(topic, l).Start[0]; start == 0 {
				s.T.Fatalf("%s still begins at offset 0", topic)
			}
			s.Matches(topic, l)
		}
		s.Eventually("the error ends", func() (bool, error) {
			_, found := s.Problems()[fixture.SegmentsDamaged]
			return !found, nil
		})
		// With the backup, the finding removed-files lasts until a later checkpoint of the broker.
		s.Eventually("check passes", func() (bool, error) {
			r, err := s.Daemon.Run(s.Ctx, "check", "--deep", s.View())
			return r.Code == 0, err
		})
	})
}

func (s unlinkSite) unlinkOldest() {
	s.T.Helper()
	for topic := range s.ledgers {
		s.unlink(segmentFile(topic, 0))
	}
}
