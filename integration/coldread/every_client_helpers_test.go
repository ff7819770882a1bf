//go:build system

package coldread

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	consumers "github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	consumersPerLibrary = 10
	// The partitions of a library's first topic take two fetches, and the others one. A record has
	// 1.5 KiB on average.
	longPartition, shortPartition = 900, 128
	clientLatency                 = 300 * time.Millisecond
)

var libraries = []consumers.Library{consumers.Java, consumers.Librdkafka, consumers.FranzGo, consumers.KafkaPython, consumers.KafkaJS}

// listener selects one of the broker's listeners.
type listener bool

const plaintext, encrypted listener = false, true

// everyClient is a broker that has one evicted topic for each consumer of each library.
type everyClient struct {
	*fixture.Node
	proxy        *proxy.Proxy
	kafka        *kgo.Client
	ledgers      map[string]*ledger.Ledger // by topic
	evictedBytes int64
}

func newEveryClient(t *testing.T) *everyClient {
	store, p := fixture.FaultyStore(t)
	e := &everyClient{Node: fixture.NewNode(t, store, rig.Options{TLS: true, Heap: "1g"}), proxy: p, ledgers: map[string]*ledger.Ledger{}}
	e.MustUp()
	var err error
	e.kafka, err = kgo.NewClient(kgo.SeedBrokers(e.Bootstrap()))
	e.Must(err)
	t.Cleanup(e.kafka.Close)
	for _, library := range libraries {
		for _, topic := range e.topicsOf(library) {
			e.ledgers[topic] = ledger.New(consumers.Partitions, 0)
		}
	}
	e.fill()
	e.Evict()
	for _, size := range e.Remote() {
		e.evictedBytes += size
	}
	for topic := range e.ledgers {
		if n := len(e.Evicted(topic)); n < consumers.Partitions {
			t.Fatalf("%d segments of %s were evicted", n, topic)
		}
	}
	p.Bandwidth(0)
	e.Must(p.Set(e.Ctx, proxy.Slow))
	return e
}

// fill creates the topics, writes their records, and has Kafka seal the segments.
func (e *everyClient) fill() {
	admin := kadm.NewClient(e.kafka)
	topics := slices.Collect(maps.Keys(e.ledgers))
	created, err := admin.CreateTopics(e.Ctx, consumers.Partitions, 1, nil, topics...)
	e.Must(err)
	e.Must(created.Error())
	// KafkaJS gives up if the broker takes long to create the topic of the group coordinator.
	e.Eventually("the group coordinator is ready", func() (bool, error) {
		_, err := admin.FetchOffsets(e.Ctx, "none")
		return err == nil, nil
	})
	e.write(topics, func(topic string) int {
		if strings.HasSuffix(topic, "-0") {
			return longPartition
		}
		return shortPartition
	})
	_, err = admin.AlterTopicConfigs(e.Ctx, []kadm.AlterConfig{{Name: "segment.ms", Value: new("1")}}, topics...)
	e.Must(err)
	e.Eventually("the segments are sealed", func() (bool, error) {
		e.write(topics, func(string) int { return 1 })
		topics = slices.DeleteFunc(topics, e.rolled)
		return len(topics) == 0, nil
	})
}

// write appends a number of records to each partition of the topics.
func (e *everyClient) write(topics []string, records func(topic string) int) {
	var producers sync.WaitGroup
	for _, topic := range topics {
		producers.Go(func() {
			to := ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(e.Bootstrap())}, Topic: topic}
			err := e.ledgers[topic].Write(e.Ctx, to, false, 1, records(topic)*consumers.Partitions)
			if err != nil {
				e.T.Errorf("write to %s: %v", topic, err)
			}
		})
	}
	producers.Wait()
	if e.T.Failed() {
		e.T.FailNow()
	}
}

// rolled reports whether each partition of a topic has a sealed segment.
func (e *everyClient) rolled(topic string) bool {
	for partition := range consumers.Partitions {
		segments, err := filepath.Glob(filepath.Join(e.View(), fmt.Sprint(topic, "-", partition), "*.log"))
		e.Must(err)
		if len(segments) < 2 {
			return false
		}
	}
	return true
}

// in returns the fixture of a subtest, with empty caches and the default latency.
func (e *everyClient) in(t *testing.T) *everyClient {
	sub := *e
	sub.Node = e.Node.In(t)
	sub.proxy.Latency(0)
	sub.Eventually("the caches are empty", func() (bool, error) {
		_, err := sub.Daemon.Do(sub.Ctx, "cache", "drop", sub.View())
		if pagesRemained(err) {
			return false, nil // the socket of an earlier consumer pins pages until the broker closes it
		}
		return true, err
	})
	sub.proxy.Latency(clientLatency)
	return &sub
}

// pagesRemained reports whether `cache drop` has failed because pages are in use.
func pagesRemained(err error) bool {
	return err != nil && strings.Contains(err.Error(), "remained cached")
}

func (e *everyClient) topicsOf(library consumers.Library) (topics []string) {
	if library == consumers.ShareGroup {
		library = consumers.Java
	}
	for i := range consumersPerLibrary {
		topics = append(topics, fmt.Sprint(library, "-", i))
	}
	return topics
}

// group returns the name of the subtest's share group, and the prefix of its consumer groups.
func (e *everyClient) group() string { return filepath.Base(e.T.Name()) }

// shareFromStart lets a share group begin at the start of the log.
func shareFromStart(f *fixture.Node, client *kgo.Client, group string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	response, err := request.RequestWith(f.Ctx, client)
	f.Must(err)
	f.Must(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

// consume starts one consumer for each topic.
func (e *everyClient) consume(library consumers.Library, over listener, topics []string) *consumers.Consumers {
	o := consumers.Options{Install: fixture.Install, Library: library, Bootstrap: e.Bootstrap(), Group: e.group(), Topics: map[string]*ledger.Ledger{}}
	if over == encrypted {
		o.Bootstrap, o.Certificate = e.Broker.SecureBootstrap(), e.Broker.Certificate()
	}
	for _, topic := range topics {
		o.Topics[topic] = e.ledgers[topic]
	}
	c, err := consumers.Start(o)
	e.Must(err)
	e.T.Cleanup(func() { e.Must(c.Stop()) })
	return c
}

// finish waits until the consumers have received exactly the ledgers' records, and stops them.
func (e *everyClient) finish(c *consumers.Consumers) consumers.Report {
	e.T.Helper()
	err := wait.Until(e.Ctx, func() (bool, error) { return c.Report().Done(), nil })
	r := c.Report()
	e.Must(c.Stop())
	e.T.Logf("%s: errors %s, restarts %s, %d duplicates, at most %d deliveries",
		c.Library, firstOf(r.Errors), firstOf(r.Restarts), r.Duplicates, r.MostDeliveries)
	if err != nil || len(r.Failures) > 0 {
		log := strings.Join(r.Log[max(0, len(r.Log)-20):], "\n")
		e.T.Fatalf("%s: %d records are missing (%v); failures %s; its log ends with:\n%s", c.Library, r.Missing, err, firstOf(r.Failures), log)
	}
	return r
}

func (e *everyClient) noErrors(library consumers.Library, r consumers.Report) {
	e.T.Helper()
	if len(r.Errors) > 0 {
		e.T.Errorf("%s has handed %d errors to its applications", library, len(r.Errors))
	}
}

// failedSends counts the sends that tierfs has failed to free a network thread. Kafka closes a
// connection after each of them.
func (e *everyClient) failedSends() float64 { return e.Metric("tierfs_deferred_sends_total") }

// failedReads counts all reads that tierfs has failed, including those of sends.
func (e *everyClient) failedReads() float64 {
	return e.failedSends() + e.Metric("tierfs_read_failures_total")
}

// firstOf returns the number of events, and the first of them.
func firstOf(events []string) string {
	if len(events) == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%s)", len(events), events[0])
}
