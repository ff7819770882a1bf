//go:build system

package recovery

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// An unlinkSite is a broker whose segments a test removes with rm. The sealed segments of the topic
// "evicted" are evicted, and those of "local" are uploaded and still on the disk. Both topics have
// aborted transactions, which a consumer skips only if the segment's .txnindex is there.
type unlinkSite struct {
	*fixture.Site
	ledgers map[string]*ledger.Ledger
}

const (
	unlinkSiteRecords   = 3600
	unlinkSiteCommitted = 2400
)

func startUnlinkSite(t *testing.T, backup bool) unlinkSite {
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	if !backup {
		o.Settings = fixture.ClusterSettings
	}
	o.Settings += fixture.PromptManifests + "[[retention.topic]]\nname = \"local\"\nlocal_retention_size = \"1 GiB\"\n"
	s := unlinkSite{fixture.StartSite(t, o, "own"), map[string]*ledger.Ledger{}}

	for _, topic := range []string{"evicted", "local"} {
		s.ledgers[topic] = s.Create(topic, 1, 0)
		s.Write(topic, s.ledgers[topic], true, unlinkSiteRecords)
		if backup {
			s.BackedUp(topic, s.ledgers[topic])
		}
	}

	archiveTopics(s.Node, "evicted")
	awaitUploads(s.Node, "local")
	awaitManifest(s.Node, s.Status().Volume, "local", basesOf(s.Node, "local"))
	if evicted := s.Evicted("local"); len(evicted) > 0 {
		t.Fatalf("%q are evicted", evicted)
	}
	return s
}

// unlink removes a segment that the broker has open.
func (s unlinkSite) unlink(name string) {
	s.T.Helper()
	if !slices.ContainsFunc(s.OpenLogs(), func(open string) bool { return strings.HasSuffix(open, name) }) {
		s.T.Fatalf("the broker does not have %s open", name)
	}
	s.Must(os.Remove(filepath.Join(s.View(), name)))
}

// unlinkMiddle removes a middle segment with an abort marker from each topic, and returns the names.
func (s unlinkSite) unlinkMiddle() (names []string) {
	s.T.Helper()
	for topic := range s.ledgers {
		bases := basesOf(s.Node, topic)
		middle := bases[1 : len(bases)-1]
		i := slices.IndexFunc(middle, func(base int64) bool { return s.hasSidecar(segmentFile(topic, base), ".txnindex") })
		if i < 0 {
			s.T.Fatalf("no middle segment of %s has an abort marker", topic)
		}

		names = append(names, segmentFile(topic, middle[i]))
		s.unlink(segmentFile(topic, middle[i]))
	}
	return names
}

// hasSidecar reports whether a segment has a sidecar file that is not empty.
func (s unlinkSite) hasSidecar(segment, suffix string) bool {
	info, err := os.Stat(filepath.Join(s.View(), strings.TrimSuffix(segment, ".log")+suffix))
	return err == nil && info.Size() > 0
}

// awaitError waits until the status has an error that names both partitions.
func (s unlinkSite) awaitError(when string) {
	s.T.Helper()
	s.Eventually(when+", the status has "+fixture.SegmentsDamaged, func() (bool, error) {
		p := s.Problems()[fixture.SegmentsDamaged]
		namesBoth := strings.Contains(p.Problem, "evicted-0") && strings.Contains(p.Problem, "local-0")
		return namesBoth && p.Severity == "error", nil
	})
}

// wantFailure checks that a command on the directory exits with 1, and prints each of the texts.
func (s unlinkSite) wantFailure(texts []string, args ...string) {
	s.T.Helper()
	r, err := s.Daemon.Run(s.Ctx, append(args, s.View())...)
	s.Must(err)

	isMissing := func(text string) bool { return !strings.Contains(r.Stdout+r.Stderr, text) }
	if r.Code != 1 || slices.ContainsFunc(texts, isMissing) {
		s.T.Errorf("tierfs %s: exit status %d\n%s%s\nwant 1 and %q", args[0], r.Code, r.Stdout, r.Stderr, texts)
	}
}

// wantFindings checks that `tierfs check` fails, and names these segments.
func (s unlinkSite) wantFindings(segments []string) {
	s.T.Helper()
	var stems []string
	for _, name := range segments {
		stems = append(stems, strings.TrimSuffix(name, ".log"))
	}
	s.wantFailure(stems, "check", "--all", "--config", s.Daemon.Config())
}

func (s unlinkSite) killDaemon() {
	s.T.Helper()
	takeovers := s.Status().Takeovers
	_, err := s.Daemon.KillRole(daemon.Serves)
	s.Must(err)
	s.Must(s.Daemon.TakenOver(s.Ctx, takeovers+1))
}

func (s unlinkSite) restartBroker() {
	s.T.Helper()
	s.Must(s.Broker.Stop())
	s.Must(s.Broker.Start(s.Ctx))
}

// checkAllServed reads both topics in both isolation levels.
func (s unlinkSite) checkAllServed() {
	s.T.Helper()
	s.Must(s.DropPages())
	for topic, l := range s.ledgers {
		if n := s.Matches(topic, l); n != unlinkSiteCommitted {
			s.T.Errorf("Kafka serves %d of the %d committed records of %s", n, unlinkSiteCommitted, topic)
		}
	}
}

// checkHealthy checks that neither the status nor a deep check reports anything about the files.
func (s unlinkSite) checkHealthy() {
	s.T.Helper()
	for _, code := range []string{fixture.SegmentsDamaged, "removed-files"} {
		if p, found := s.Problems()[code]; found {
			s.T.Errorf("the status has %+v", p)
		}
	}
	s.Tierfs("check", "--deep", s.View())
}

// repairBeforeRestart removes middle segments, and has `tierfs evict` put them back under the broker
// that still has them open.
func (s unlinkSite) repairBeforeRestart() {
	names := s.unlinkMiddle()
	s.awaitError("after rm")
	s.wantFindings(names)

	s.killDaemon()
	s.awaitError("after the daemon's kill")

	s.T.Log(s.Tierfs("evict", s.View()))
	s.checkHealthy()
	s.checkAllServed()

	// Until now, the broker has read through the descriptors that it had before rm.
	s.restartBroker()
	s.checkAllServed()
	s.checkHealthy()
}
