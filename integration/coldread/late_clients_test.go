//go:build nightly

package coldread

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	// lateValue is the size of a value whose batch has exactly 32 KiB.
	lateValue = 32<<10 - 80
	// lateRecords of that size fill one segment of 4 MiB, and begin another.
	lateRecords = 130

	// unalignedFetch is a fetch size with which the end of the cached data is inside a send.
	unalignedFetch = 700_000
	// headerFetch is a fetch size with which the last read of a TLS send has a batch header's size.
	// With batches of 32 KiB, that read is the first one to miss the cache.
	headerFetch = 32<<10 + 17
)

// javaTopic creates and fills a topic for Java consumers, whose name ends with the listener's.
func (s *lateSite) javaTopic(name string, more ...string) (topic string) {
	s.T.Helper()
	topic = name + "-" + s.listener()
	s.MustDo("create", append(more, "topic="+topic, fmt.Sprint("min=", lateValue), fmt.Sprint("max=", lateValue))...)
	s.MustDo("produce", "topic="+topic, fmt.Sprint("records=", lateRecords))
	return topic
}

// startConsumers starts a Java consumer for each fetch size. A consumer retries after every error,
// and compares each byte with the driver's ledger instead of checking CRCs.
func (s *lateSite) startConsumers(topic string, fetchSizes ...int) (consumers []*kafkaserver.Call) {
	for _, size := range fetchSizes {
		words := []string{
			"topic=" + topic, "client.check.crcs=false", fmt.Sprint("client.max.partition.fetch.bytes=", size),
			fmt.Sprint("client.request.timeout.ms=", lateRequestTimeout.Milliseconds()),
			fmt.Sprint("stall=", (outageLength(lateRequestTimeout) + wait.Timeout()).Milliseconds()),
		}
		if s.tls {
			words = append(words, s.Broker.TLS()...)
		}
		consumers = append(consumers, s.Go("consume", words...))
	}
	return consumers
}

// startLateConsumers is startConsumers, and waits until one of them meets the missing data.
func (s *lateSite) startLateConsumers(topic string, fetchSizes ...int) (consumers []*kafkaserver.Call) {
	s.T.Helper()
	s.startLate(func() { consumers = s.startConsumers(topic, fetchSizes...) })
	return consumers
}

// requireWaiting checks that no consumer has ended, which would mean that the fault has missed it.
func (s *lateSite) requireWaiting(consumers []*kafkaserver.Call) {
	s.T.Helper()
	for _, c := range consumers {
		if c.Ended() {
			r, err := c.Wait(s.Ctx)
			s.T.Fatalf("a consumer has ended during the fault: %v, %v", r, err)
		}
	}
}

// requireAllRecords waits until each consumer has received every record.
func (s *lateSite) requireAllRecords(consumers []*kafkaserver.Call) {
	s.T.Helper()
	for _, c := range consumers {
		if r, err := c.Wait(s.Ctx); err != nil || r.Int("records") != lateRecords {
			s.T.Fatalf("a consumer of %d records: %v, %v", lateRecords, r, err)
		}
	}
}

// goOptions connect a Go client to the listener.
func (s *lateSite) goOptions(more ...kgo.Opt) []kgo.Opt {
	s.T.Helper()
	if !s.tls {
		return append(more, kgo.SeedBrokers(s.Broker.Bootstrap()))
	}
	config, err := s.Broker.ClientTLS()
	s.Must(err)
	return append(more, kgo.SeedBrokers(s.Broker.TLSAddress()), kgo.DialTLSConfig(config))
}

// goTopic is a topic for Go consumers. Unlike a Java consumer, those can be ended at any moment, and
// report each failed fetch and each closed connection.
type goTopic struct {
	name    string
	ledger  *ledger.Ledger
	records int
}

// newGoTopic creates a topic, whose name ends with the listener's, and writes about mib MiB to it.
func (s *lateSite) newGoTopic(name string, mib int, more ...string) goTopic {
	s.T.Helper()
	return s.newGoTopicOfBatches(name, mib, 16<<10, more...)
}

// newGoTopicOfBatches is newGoTopic with a batch size.
func (s *lateSite) newGoTopicOfBatches(name string, mib int, batchSize int32, more ...string) goTopic {
	s.T.Helper()
	const recordsPerMiB = 700
	topic := goTopic{name: name + "-" + s.listener(), ledger: ledger.New(1, 0), records: mib * recordsPerMiB}
	s.MustDo("create", append(more, "topic="+topic.name)...)
	target := ledger.Target{Options: s.over(false).goOptions(kgo.ProducerBatchMaxBytes(batchSize)), Topic: topic.name}
	s.Must(topic.ledger.Write(s.Ctx, target, false, 1, topic.records))
	return topic
}

// consumerOf returns the target of a Go consumer that does not check CRCs.
func (s *lateSite) consumerOf(topic goTopic, fetchSize int32, more ...kgo.Opt) ledger.Target {
	s.T.Helper()
	more = append(more, kgo.DisableFetchCRCValidation(), kgo.DisableFetchSessions(), kgo.FetchMaxPartitionBytes(fetchSize),
		kgo.RequestTimeoutOverhead(wait.Timeout()))
	return ledger.Target{Options: s.goOptions(more...), Topic: topic.name}
}

// readWithoutErrors reads the first records of a topic. No fetch may fail, and the broker may not
// close the connection unless tierfs has to abort late sends.
func (s *lateSite) readWithoutErrors(topic goTopic, records int) {
	s.T.Helper()
	var closed closedFetches
	began := time.Now()
	err := topic.ledger.VerifyFirst(s.Ctx, s.consumerOf(topic, unalignedFetch, kgo.WithHooks(&closed)), records)
	s.T.Logf("%d records of %s: %v, %d closed connections", records, topic.name, time.Since(began).Round(time.Millisecond), closed.Load())
	if err != nil {
		s.T.Fatal(errors.Join(err, context.Cause(s.Ctx)))
	}
	if s.sendsWait() && closed.Load() > 0 {
		s.T.Errorf("the broker has closed %d connections", closed.Load())
	}
}

// closedFetches counts the fetches whose connection the broker has closed.
type closedFetches struct{ atomic.Int64 }

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (c *closedFetches) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, request kgo.BrokerE2E) {
	err := request.Err()
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, unix.ECONNRESET)
	if isClosed && key == kmsg.Fetch.Int16() {
		c.Add(1)
	}
}

// startMortal starts a Go consumer, and waits until it meets the missing data. kill closes its
// sockets in the middle of the fetch, as the kernel does for a killed process.
func (s *lateSite) startMortal(topic goTopic, fetchSize int32) (kill func()) {
	s.T.Helper()
	ctx, cancel := context.WithCancel(s.Ctx)
	target := s.consumerOf(topic, fetchSize)
	var consumer sync.WaitGroup
	kill = func() {
		cancel()
		consumer.Wait()
	}
	s.T.Cleanup(kill)
	s.startLate(func() {
		consumer.Go(func() {
			if err := topic.ledger.VerifyFirst(ctx, target, topic.records); errors.Is(err, ledger.ErrMismatch) {
				s.T.Error(err)
			}
		})
	})
	return kill
}

// timedProducer measures how long records with acks=all wait for their acknowledgements. It runs
// outside the driver, whose garbage collector pauses for the consumers.
type timedProducer struct {
	site   *lateSite
	client *kgo.Client
}

// newTimedProducer returns a producer that has connected already.
func (s *lateSite) newTimedProducer(topic string) timedProducer {
	s.T.Helper()
	client, err := kgo.NewClient(s.goOptions(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0),
		kgo.ProduceRequestTimeout(wait.Timeout()), kgo.MaxBufferedRecords(1<<20))...)
	s.Must(err)
	s.T.Cleanup(client.Close)
	s.Must(client.ProduceSync(s.Ctx, kgo.StringRecord("first")).FirstErr())
	return timedProducer{s, client}
}

// waits are the sorted waits of a producer's records.
type waits []time.Duration

func (w waits) p99() time.Duration     { return w[len(w)*99/100].Round(10 * time.Microsecond) }
func (w waits) longest() time.Duration { return w[len(w)-1].Round(time.Millisecond) }

// produceFor sends 200 records per second, also while earlier ones wait. It then calls atEnd, unless
// that is nil, and waits for all acknowledgements.
func (p timedProducer) produceFor(d time.Duration, atEnd func()) waits {
	s := p.site
	s.T.Helper()
	defer context.AfterFunc(s.Ctx, p.client.Close)() // an idempotent producer never gives a record up
	const perSecond = 200
	took := make(waits, int(d.Seconds()*perSecond))
	errs := make([]error, len(took))
	var pending sync.WaitGroup
	pace := rate.NewLimiter(perSecond, 2)
	for i := range took {
		if pace.Wait(s.Ctx) != nil {
			break
		}
		sent := time.Now()
		pending.Add(1)
		p.client.Produce(s.Ctx, kgo.StringRecord("timed"), func(_ *kgo.Record, err error) {
			defer pending.Done()
			took[i] = time.Since(sent)
			errs[i] = err
		})
	}
	if atEnd != nil {
		atEnd()
	}
	pending.Wait()
	s.Must(context.Cause(s.Ctx))
	s.Must(errors.Join(errs...))
	slices.Sort(took)
	return took
}
