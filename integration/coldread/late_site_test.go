//go:build nightly

package coldread

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	// releaseWithoutEAGAIN is the commit of 0.10.0, which fails a late send.
	releaseWithoutEAGAIN = "563c3852"
	// lateRequestTimeout is the consumers' request timeout, after which they reconnect.
	lateRequestTimeout = 3 * time.Second
	// lateCached is the length of the cached beginning of a cold partition.
	lateCached = 1 << 20
	// lateTimeout is fetch.timeout in lateSettings.
	lateTimeout = 5 * time.Second
	// tricklePace gives each connection to the store 128 KiB/s.
	tricklePace = 125 * time.Millisecond

	// smallChunks keeps the daemon from downloading more than the consumers have asked for.
	smallChunks = "[cache]\nchunk_size = \"1 MiB\"\nreadahead_max = 0\n"
	// lateSettings also have a timeout that every outage of these tests outlasts.
	lateSettings = smallChunks + "[fetch]\ntimeout = \"5 s\"\n"
)

// outageLength returns the length of an outage for clients with a request timeout.
func outageLength(requestTimeout time.Duration) time.Duration {
	if fixture.Soak() {
		return 10 * time.Minute
	}
	return 3 * requestTimeout
}

// lateSite is a broker that has one network thread for each of its two listeners, and a store that
// fails on demand. The tests that use it measure times, so they do not run in parallel.
type lateSite struct {
	*fixture.Node
	store *proxy.Proxy
	// haltsOnErrors is set for Kafka 4.5 and later, which takes a failed send for a broken disk.
	haltsOnErrors bool
	tls           bool // the clients use the TLS listener
}

// lateOptions adds the two listeners and their threads to the options of a rig.
func lateOptions(o rig.Options) rig.Options {
	broker := map[string]string{"num.network.threads": "1"}
	maps.Copy(broker, o.Broker)
	o.Broker = broker
	o.TLS = true
	return o
}

// startLateSite mounts and starts a broker.
func startLateSite(t *testing.T, o rig.Options) *lateSite {
	t.Helper()
	store, p := fixture.FaultyStore(t)
	s := newLateSite(fixture.NewNode(t, store, lateOptions(o)), p)
	s.MustUp()
	return s
}

func newLateSite(f *fixture.Node, p *proxy.Proxy) *lateSite {
	f.T.Helper()
	halts, err := fixture.Install.BrokersHave("org.apache.kafka.common.network.FileReadException")
	f.Must(err)
	return &lateSite{Node: f, store: p, haltsOnErrors: halts}
}

// over returns the site for the clients of one listener.
func (s *lateSite) over(tls bool) *lateSite {
	other := *s
	other.tls = tls
	return &other
}

// listeners returns the site for each of its listeners.
func (s *lateSite) listeners() []*lateSite { return []*lateSite{s.over(false), s.over(true)} }

func (s *lateSite) listener() string {
	if s.tls {
		return "tls"
	}
	return "plaintext"
}

// sendsWait reports whether a late send stays open. Under TLS before Kafka 4.5, tierfs aborts it.
func (s *lateSite) sendsWait() bool { return !s.tls || s.haltsOnErrors }

// run runs a subtest, after which the broker must be online and the store is healthy again. The
// broker is started again if an earlier subtest has halted it.
func (s *lateSite) run(name string, test func(*lateSite)) {
	s.T.Run(name, func(t *testing.T) {
		sub := *s
		sub.Node = s.In(t)
		if !s.Broker.Process().Running() {
			sub.Must(s.Broker.Start(s.Ctx))
		}
		defer sub.restoreStore()
		test(&sub)
		sub.requireOnline()
	})
}

// runOnEachListener runs a subtest for each listener. The broker's halt ends its waits.
func (s *lateSite) runOnEachListener(name string, test func(*lateSite)) {
	for _, l := range s.listeners() {
		l.run(name+"/"+l.listener(), func(s *lateSite) {
			s.watchBroker()
			test(s)
		})
	}
}

// watchBroker makes the site's context end when the broker's current process ends.
func (s *lateSite) watchBroker() {
	ctx, cancel := context.WithCancelCause(s.Ctx)
	s.T.Cleanup(func() { cancel(nil) })
	s.Ctx = ctx
	process, log := s.Broker.Process(), s.Broker.Log()
	from := log.Len()
	go func() {
		select {
		case <-process.Done():
			cancel(fmt.Errorf("the broker has halted:\n%s", haltReasons(log.Text()[from:])))
		case <-ctx.Done():
		}
	}()
}

// haltReasons returns the lines of a broker's log that name an offline log directory.
func haltReasons(log string) string {
	var reasons strings.Builder
	for line := range strings.Lines(log) {
		if strings.Contains(line, "(LogDirFailureChannel)") || strings.Contains(line, "Shutdown broker because") {
			reasons.WriteString(line)
		}
	}
	return reasons.String()
}

func (s *lateSite) requireOnline() {
	s.T.Helper()
	if !s.Broker.Process().Running() {
		s.T.Fatalf("the broker has halted:\n%s", haltReasons(s.Broker.Log().Text()))
	}
	if dirs := s.MustDo("logdirs"); dirs.Int("offline") != 0 {
		s.T.Fatalf("a log directory is offline: %v", dirs)
	}
}

// checkAtEnd checks that the broker runs, and has never logged a failure of its disk.
func (s *lateSite) checkAtEnd() {
	s.T.Helper()
	s.requireOnline()
	s.CheckOnline()
}

// let lets a fault last for a time.
func (s *lateSite) let(d time.Duration) {
	s.T.Helper()
	select {
	case <-time.After(d):
	case <-s.Ctx.Done():
		s.T.Fatal(context.Cause(s.Ctx))
	}
}

// trickle makes the store deliver so slowly that sends are late for seconds, without an outage.
func (s *lateSite) trickle() {
	s.store.Bandwidth(0)
	s.store.Latency(0)
	s.store.Pace(tricklePace)
	s.Must(s.store.Set(s.Ctx, proxy.Slow))
}

// silence makes a trickling store stop in the middle of its responses.
func (s *lateSite) silence() {
	s.store.Latency(time.Hour)
	s.store.Pace(time.Hour)
}

// refuseWith503 ends the responses in flight, and makes the store respond with 503.
func (s *lateSite) refuseWith503() {
	s.Must(s.store.Set(s.Ctx, proxy.Refuse))
	s.Must(s.store.Set(s.Ctx, proxy.SlowDown))
}

// restoreStore ends all faults of the store.
func (s *lateSite) restoreStore() {
	s.store.HangIf(nil)
	s.store.Bandwidth(0)
	s.store.Latency(0)
	s.store.Pace(0)
	s.Must(s.store.Set(s.T.Context(), proxy.Pass))
}

// evictAndCache evicts all sealed segments, and downloads the beginning of some topics. A fetch then
// finds its position, and meets the missing data in its send.
func (s *lateSite) evictAndCache(topics ...string) {
	s.T.Helper()
	s.Eventually("the store is reachable", func() (bool, error) { return s.Metric("tierfs_store_reachable") == 1, nil })
	s.Must(s.Checkpointed(s.Ctx))
	s.Tierfs("evict", "--all", s.View())
	s.Must(s.DropPages())
	for _, topic := range topics {
		if len(s.Evicted(topic)) == 0 {
			s.T.Fatalf("no segment of %s is evicted", topic)
		}
		path := filepath.Join(s.View(), topic+"-0", "00000000000000000000.log")
		segment, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0) // the kernel reads nothing ahead
		s.Must(err)
		_, err = segment.ReadAt(aligned(lateCached), 0)
		s.Must(errors.Join(err, segment.Close()))
	}
}

// startLate calls start, and waits until a client that it has started meets the missing data.
func (s *lateSite) startLate(start func()) {
	s.T.Helper()
	page, err := s.Daemon.Get(s.Ctx, "/metrics")
	s.Must(err)
	metric := "tierfs_late_sends"
	if !s.sendsWait() || !strings.Contains(page, metric) { // 0.10.0 lacks the gauge
		metric = "tierfs_cache_misses_total"
	}
	before := s.Metric(metric)
	start()
	s.Eventually(metric+" rises", func() (bool, error) { return s.Metric(metric) > before, nil })
}

// awaitNoLateSend waits until no send and no other read waits for the store.
func (s *lateSite) awaitNoLateSend() {
	s.T.Helper()
	s.Eventually("no read waits", func() (bool, error) {
		return s.Metric("tierfs_late_sends")+s.Metric("tierfs_cold_reads_waiting") == 0, nil
	})
}
