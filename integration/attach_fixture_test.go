package integration

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// backupOptions returns the options of a cluster with the backup. Its id is derived from name.
func backupOptions(store rig.Store, name string) rig.Options {
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto") // the rig turns sharing off for a single broker
	broker := map[string]string{"log.segment.bytes": "1048576", "log.cleaner.backoff.ms": "500", "log.cleaner.min.cleanable.ratio": "0.01"}
	maps.Copy(broker, clusterBroker)
	return rig.Options{
		Store: store, Broker: broker, Connect: true, ClusterID: clusterNamed(name),
		Settings: clusterSettings + "[backup]\nenabled = true\ninterval = \"2 s\"\n",
	}
}

func clusterNamed(name string) string {
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, "%-16s", name))
}

// site is a running cluster as its clients see it, through one of its nodes.
type site struct {
	*fixture
	id      string
	options []kgo.Opt
	admin   *kadm.Client
}

// newSite connects to a running cluster. name is that of [backupOptions].
func newSite(f *fixture, name string) *site {
	f.t.Helper()
	s := &site{fixture: f, id: clusterNamed(name), options: []kgo.Opt{kgo.SeedBrokers(strings.Split(f.Bootstrap(), ",")...)}}
	var err error
	s.admin, err = kadm.NewOptClient(s.options...)
	f.must(err)
	f.t.Cleanup(s.admin.Close)
	return s
}

// startSite starts a cluster of one node.
func startSite(t *testing.T, o rig.Options, name string) *site {
	t.Helper()
	f := newFixture(t, o.Store, o)
	f.up()
	return newSite(f, name)
}

func (s *site) topic(name string) ledger.Target {
	return ledger.Target{Options: s.options, Topic: name}
}

// create makes a topic and its ledger. If keys is positive, the topic is compacted.
func (s *site) create(name string, partitions int32, keys int, args ...string) *ledger.Ledger {
	s.t.Helper()
	if keys > 0 {
		args = append(args, "config.cleanup.policy=compact")
	}
	s.do("create", append(args, "topic="+name, fmt.Sprint("partitions=", partitions))...)
	return ledger.New(partitions, keys)
}

// write has new producers write about 1.5 KiB for each record. Each producer's first batches have
// the same sequence numbers, so a broker that confuses two producers drops records.
func (s *site) write(name string, l *ledger.Ledger, transactional bool, records int) {
	s.t.Helper()
	const producers, rounds = 2, 3
	for range producers {
		s.must(l.Write(s.ctx, s.topic(name), transactional, rounds, records/producers/rounds))
	}
}

func (s *site) offsets(name string, l *ledger.Ledger) ledger.Offsets {
	s.t.Helper()
	o, err := l.Offsets(s.ctx, s.topic(name))
	s.must(err)
	return o
}

// backedUp waits until the store has a topic's settings and every record of which the producers know
// the outcome, and marks those records as required.
func (s *site) backedUp(name string, l *ledger.Ledger) {
	s.t.Helper()
	committed := l.Require()
	var o ledger.Offsets
	s.eventually("the commit markers are written", func() (bool, error) {
		o = s.offsets(name, l)
		for partition, end := range committed {
			if o.Stable[partition] < end {
				return false, nil
			}
		}
		return true, nil
	})
	s.must(s.store.AwaitRecords(s.ctx, s.id, name, o.End))
	s.must(s.store.AwaitState(s.ctx, s.id, "the settings of "+name, func(state *clusterstate.State) bool {
		t := state.TopicNamed(name)
		return t != nil && t.Effective != nil && !state.Complete(clusterstate.PartGroups).IsZero()
	}))
}

// read has a consumer group read n records of each partition.
func (s *site) read(group, name string, l *ledger.Ledger, n int) ledger.Progress {
	s.t.Helper()
	p, err := ledger.Consume(s.ctx, s.topic(name), l.Partitions(), group, n)
	s.must(err)
	return p
}

// savedRead is read, and waits until the store has the group's offsets.
func (s *site) savedRead(group, name string, l *ledger.Ledger, n int) map[int32]int64 {
	s.t.Helper()
	committed := s.read(group, name, l, n).Committed
	s.must(s.store.AwaitGroup(s.ctx, s.id, group, name, committed))
	return committed
}

// resumes checks that a group continues at the given offsets.
func (s *site) resumes(group, name string, l *ledger.Ledger, want map[int32]int64) {
	s.t.Helper()
	if got := s.read(group, name, l, 5).First; !maps.Equal(got, want) {
		s.t.Errorf("group %s continues %s at %v; want %v", group, name, got, want)
	}
}

// matches checks that a topic has exactly the records of its ledger.
func (s *site) matches(name string, l *ledger.Ledger) (records int) {
	s.t.Helper()
	records, err := l.Verify(s.ctx, s.topic(name))
	s.must(err)
	if records == 0 {
		s.t.Fatalf("%s has no records", name)
	}
	return records
}

// attached checks a topic that was just attached, and returns its own ledger.
func (s *site) attached(name string, original *ledger.Ledger, start int64) *ledger.Ledger {
	s.t.Helper()
	o := s.offsets(name, original)
	for partition, got := range o.Start {
		if got != start {
			s.t.Errorf("%s-%d starts at offset %d; want %d", name, partition, got, start)
		}
	}
	fork := original.Fork(o.End)
	s.matches(name, fork)
	return fork
}

// setting returns the value of a topic's setting.
func (s *site) setting(name, key string) string {
	s.t.Helper()
	all, err := s.admin.DescribeTopicConfigs(s.ctx, name)
	s.must(err)
	for _, c := range all[0].Configs {
		if c.Key == key {
			return c.MaybeValue()
		}
	}
	return ""
}

func (s *site) deleteTopic(name string) {
	s.t.Helper()
	_, err := s.admin.DeleteTopic(s.ctx, name)
	s.must(err)
}

// attachArgs returns the arguments with which attach reads a cluster's backup and connects to s.
func (s *site) attachArgs(from rig.Store, cluster string, more ...string) []string {
	return append([]string{"attach", "--from", from.URL(), "--cluster", clusterNamed(cluster), "--bootstrap-server", s.Bootstrap()}, more...)
}

// background runs a producer until stop is called. The producer ends by itself at its first error.
func (s *site) background(name string, l *ledger.Ledger, transactional bool) (stop func()) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.ctx)
	p, err := l.Producer(s.topic(name), transactional)
	s.must(err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer p.Close()
		pace := rate.NewLimiter(5, 1) // rounds per second
		for round := 0; pace.Wait(ctx) == nil && p.Round(ctx, round, 10) == nil; round++ {
		}
	}()
	stop = func() {
		cancel()
		<-done
	}
	s.t.Cleanup(stop)
	return stop
}
