//go:build nightly

package coldread

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestLateSendsOfASlowStore checks that one consumer of a slow store sees no error with the default
// settings.
func TestLateSendsOfASlowStore(t *testing.T) {
	s := startLateSite(t, rig.Options{})
	read := func(s *lateSite, name string, latency time.Duration, bandwidth int) {
		slowDown := func() {
			s.evictAndCache()
			s.store.Latency(latency)
			s.store.Bandwidth(bandwidth)
			s.Must(s.store.Set(s.Ctx, proxy.Slow))
		}
		if !s.sendsWait() { // fetches may fail, so the consumer must be one that retries
			topic := s.javaTopic(name, "config.segment.bytes=4194304")
			slowDown()
			s.requireAllRecords(s.startConsumers(topic, unalignedFetch))
			return
		}
		topic := s.newGoTopic(name, 25, "config.segment.bytes=12582912")
		slowDown()
		s.readWithoutErrors(topic, topic.records)
	}
	s.runOnEachListener("latency", func(s *lateSite) { read(s, "distant", time.Second, 0) })
	s.runOnEachListener("bandwidth", func(s *lateSite) { read(s, "thin", 0, 5<<20) })
	s.checkAtEnd()
}

// TestLateSendsOverAnUpgrade upgrades a running 0.10.0 while consumers of both listeners wait. The
// new daemon inherits descriptors that read through the page cache.
func TestLateSendsOverAnUpgrade(t *testing.T) {
	s := startLateSite(t, rig.Options{Binary: fixture.BinaryOfCommit(t, releaseWithoutEAGAIN), Settings: lateSettings})
	s.watchBroker()
	defer s.restoreStore()
	var before, after []string
	for _, l := range s.listeners() {
		before = append(before, l.javaTopic("before"))
		after = append(after, l.javaTopic("after"))
	}
	if s.haltsOnErrors {
		// A late send under 0.10.0 would halt this broker, so the consumers wait in their lookups.
		s.evictAndCache(after...)
		s.trickle()
		s.silence()
	} else {
		s.evictAndCache(slices.Concat(before, after)...)
		s.trickle()
	}
	var consumers []*kafkaserver.Call
	for i, l := range s.listeners() {
		consumers = append(consumers, l.startLateConsumers(before[i], unalignedFetch, headerFetch)...)
	}

	s.Daemon.SetBinary(fixture.Binary)
	s.Tierfs("upgrade", s.View())
	s.store.Latency(0)
	s.store.Pace(tricklePace)
	for i, l := range s.listeners() {
		consumers = append(consumers, l.startLateConsumers(after[i], unalignedFetch, headerFetch)...)
	}
	s.refuseWith503()
	s.let(3 * lateRequestTimeout)
	s.requireWaiting(consumers)
	s.restoreStore()
	s.requireAllRecords(consumers)
	s.checkAtEnd()
}

// TestLateSendsWithoutPrivilege runs tierfs without CAP_SYS_PTRACE, so that it can neither inspect the
// broker's threads nor tell which Kafka it serves.
func TestLateSendsWithoutPrivilege(t *testing.T) {
	wrapper := filepath.Join(t.TempDir(), "tierfs")
	script := "#!/bin/sh\nexec setpriv --bounding-set=-sys_ptrace --inh-caps=-all " + human.ShellQuote(fixture.Binary) + " \"$@\"\n"
	if err := os.WriteFile(wrapper, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	s := startLateSite(t, rig.Options{Binary: wrapper, Settings: lateSettings})
	s.runOnEachListener("outage", func(s *lateSite) {
		topic := s.javaTopic("hidden")
		s.evictAndCache(topic)
		s.trickle()
		consumers := s.startConsumers(topic, unalignedFetch, headerFetch)
		s.Eventually("a read waits", func() (bool, error) { return s.Metric("tierfs_cold_reads_waiting") > 0, nil })
		s.refuseWith503()
		s.let(outageLength(lateRequestTimeout))
		s.requireWaiting(consumers)

		problems, err := s.Daemon.Problems(s.Ctx)
		s.Must(err)
		namesPrivilege := func(p status.Problem) bool { return p.Severity == "error" && mentions(p, "SYS_PTRACE") }
		if !slices.ContainsFunc(problems, namesPrivilege) {
			s.T.Errorf("no error in the status names the privilege: %+v", problems)
		}
		s.restoreStore()
		s.requireAllRecords(consumers)
	})
	s.checkAtEnd()
}
