//go:build nightly

package coldread

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	consumers "github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	backlogPartitions, livePartitions = 8, 4
	// backlogRecords is the number of records in each partition of the backlog, which fill a segment.
	backlogRecords = 3000
)

// TestShareGroupLosesOneDelivery has one share group read an evicted backlog and a live topic while the
// backlog is unreadable. The live topic must continue, and no record may need more than two deliveries.
//
// The fault lasts for seven expiries of a record's lock, and Kafka archives a record at the fifth. With
// TIERFS_SOAK, the lock and fetch.timeout keep their defaults, and the fault lasts for ten minutes.
func TestShareGroupLosesOneDelivery(t *testing.T) {
	t.Parallel()

	t.Run("outage and takeover", func(t *testing.T) {
		s := newShareSite(t, map[string]string{}, "")
		s.cacheBeginnings()
		s.Must(s.proxy.Set(s.Ctx, proxy.SlowDown))
		s.startGroup()
		s.produceFor(s.faultTime / 2)

		_, err := s.Daemon.KillRole(daemon.Serves)
		s.Must(err)
		s.Must(s.Daemon.TakenOver(s.Ctx, 1))
		s.produceFor(s.faultTime / 2)
		s.finish(func() { s.Must(s.proxy.Set(s.Ctx, proxy.Pass)) })
	})

	// Small fetches and chunks leave every partition in the middle of a partly cached segment.
	t.Run("outage while reading", func(t *testing.T) {
		s := newShareSite(t, map[string]string{"fetch.max.bytes": "4194304"}, "[cache]\nchunk_size = \"1 MiB\"\nreadahead_max = 0\n")
		s.proxy.Latency(0)
		s.proxy.Bandwidth(4 << 20)
		s.Must(s.proxy.Set(s.Ctx, proxy.Slow))
		s.startGroup()
		s.Eventually("the group reads", func() (bool, error) {
			return s.group.MissingOf("backlog") < backlogPartitions*backlogRecords*4/5, nil
		})

		s.Must(s.proxy.Set(s.Ctx, proxy.SlowDown))
		s.produceFor(s.faultTime)
		s.finish(func() { s.Must(s.proxy.Set(s.Ctx, proxy.Pass)) })
	})

	t.Run("lost objects", func(t *testing.T) {
		s := newShareSite(t, map[string]string{}, "")
		s.cacheBeginnings()
		putBack := s.loseObjects()
		s.startGroup()
		s.produceFor(s.faultTime)
		s.finish(putBack)
	})
}

// shareSite is a broker with the evicted topic "backlog" and the local topic "live".
type shareSite struct {
	*fixture.Node
	proxy     *proxy.Proxy
	ledgers   map[string]*ledger.Ledger // by topic
	group     *consumers.Consumers
	faultTime time.Duration
}

func newShareSite(t *testing.T, broker map[string]string, settings string) *shareSite {
	t.Parallel()
	s := &shareSite{faultTime: 10 * time.Minute}
	if !fixture.Soak() {
		const lock = 6 * time.Second
		s.faultTime = 7 * lock
		broker["group.share.min.record.lock.duration.ms"] = fmt.Sprint(lock.Milliseconds())
		broker["group.share.record.lock.duration.ms"] = fmt.Sprint(lock.Milliseconds())
		settings += "[fetch]\ntimeout = \"2s\"\n"
	}

	store, p := fixture.FaultyStore(t)
	s.proxy = p
	s.Node = fixture.NewNode(t, store, rig.Options{Broker: broker, Settings: settings})
	s.MustUp()

	s.ledgers = map[string]*ledger.Ledger{"backlog": ledger.New(backlogPartitions, 0), "live": ledger.New(livePartitions, 0)}
	for topic, l := range s.ledgers {
		s.MustDo("create", "topic="+topic, fmt.Sprint("partitions=", l.Partitions()))
	}
	s.Must(s.ledgers["backlog"].Write(s.Ctx, s.target("backlog"), false, 1, backlogPartitions*backlogRecords))
	s.Must(s.ledgers["live"].Write(s.Ctx, s.target("live"), false, 1, 10*livePartitions))

	s.Evict()
	s.Must(s.DropPages())
	if evicted := s.Evicted("backlog"); len(evicted) != backlogPartitions {
		t.Fatalf("evicted %v", evicted)
	}
	return s
}

func (s *shareSite) target(topic string) ledger.Target {
	return ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(s.Bootstrap())}, Topic: topic}
}

// cacheBeginnings loads the beginning of each evicted segment into the chunk cache, and that of every
// second one also into the page cache.
func (s *shareSite) cacheBeginnings() {
	for i, path := range s.Evicted("backlog") {
		segment, err := os.Open(filepath.Join(s.View(), path))
		s.Must(err)
		defer segment.Close()

		// A miss at offset 0 would download the whole chunk.
		s.Must(unix.Fadvise(int(segment.Fd()), 0, 0, unix.FADV_RANDOM))
		for _, off := range []int{os.Getpagesize(), 0} {
			_, err = segment.ReadAt(make([]byte, 256<<10), int64(off))
			s.Must(err)
		}
		if i%2 == 0 {
			s.Must(unix.Fadvise(int(segment.Fd()), 0, 0, unix.FADV_DONTNEED))
		}
	}
}

// loseObjects removes the backlog's segments from the store.
func (s *shareSite) loseObjects() (putBack func()) {
	objects, err := s.Store.Objects("backlog", ".log")
	s.Must(err)
	if len(objects) != backlogPartitions {
		s.T.Fatalf("the backlog has the objects %v", objects)
	}

	rename := func(from, to string) {
		for key := range objects {
			path := filepath.Join(s.Store.Root, key)
			s.Must(os.Rename(path+from, path+to))
		}
	}
	rename("", ".lost")
	return func() { rename(".lost", "") }
}

func (s *shareSite) startGroup() {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Bootstrap()))
	s.Must(err)
	defer client.Close()
	shareFromStart(s.Node, client, "workers")

	s.group, err = consumers.Start(consumers.Options{
		Install: fixture.Install, Library: consumers.ShareGroup, Bootstrap: s.Bootstrap(), Group: "workers", Topics: s.ledgers,
	})
	s.Must(err)
	s.T.Cleanup(func() { s.Must(s.group.Stop()) })
}

// produceFor writes to the live topic once a second, for the given time after a read has failed.
func (s *shareSite) produceFor(d time.Duration) {
	s.Eventually("a read fails", func() (bool, error) { return s.Metric("tierfs_read_failures_total") > 0, nil })
	producer, err := s.ledgers["live"].Producer(s.target("live"), false)
	s.Must(err)
	defer producer.Close()

	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range d / time.Second {
		<-tick.C
		consumers.Produce([]*consumers.Consumers{s.group}, func() { s.Must(producer.Send(s.Ctx, livePartitions)) })
	}
}

// finish waits for the live topic, ends the fault, and waits for the backlog.
func (s *shareSite) finish(endFault func()) {
	s.awaitRecords("live")
	if s.group.MissingOf("backlog") == 0 {
		s.T.Error("the fault has not affected the backlog")
	}

	endFault()
	s.awaitRecords("backlog")
	r := s.group.Report()
	s.T.Logf("at most %d deliveries, %v failed reads, errors %s", r.MostDeliveries, s.Metric("tierfs_read_failures_total"), firstOf(r.Errors))
	if r.MostDeliveries > 2 || len(r.Failures) > 0 {
		s.T.Errorf("a record has needed %d deliveries; failures %s", r.MostDeliveries, firstOf(r.Failures))
	}
	s.CheckOnline()
}

func (s *shareSite) awaitRecords(topic string) {
	err := wait.Until(s.Ctx, func() (bool, error) { return s.group.MissingOf(topic) == 0, nil })
	if err != nil {
		s.T.Errorf("the group lacks %d of the %d records of %s: %v", s.group.MissingOf(topic), len(s.ledgers[topic].Checksums()), topic, err)
	}
}
