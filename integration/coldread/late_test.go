//go:build nightly

package coldread

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestLateSends checks that no state of the store halts a broker, gives a consumer a wrong byte, or
// delays the other clients of a network thread. All subtests share one broker.
func TestLateSends(t *testing.T) {
	s := startLateSite(t, rig.Options{Settings: lateSettings})
	s.runOnEachListener("503", func(s *lateSite) { outageUnderConsumers(s, "refused", s.refuseWith503) })
	s.runOnEachListener("silence", func(s *lateSite) { outageUnderConsumers(s, "silent", s.silence) })
	s.runOnEachListener("killed_consumer", func(s *lateSite) { killConsumer(s, "killed", false) })
	s.runOnEachListener("killed_in_outage", func(s *lateSite) { killConsumer(s, "abandoned", true) })
	s.runOnEachListener("lost_object", func(s *lateSite) { retryBrokenObject(s, "lost", os.Remove) })
	s.runOnEachListener("damaged_object", func(s *lateSite) { retryBrokenObject(s, "damaged", damageUncached) })
	s.runOnEachListener("lookup_by_time", readCachedAfterLookupByTime)
	s.runOnEachListener("hanging_object", hangOneObject)
	s.runOnEachListener("deleted_topic", deleteTopicInOutage)
	s.runOnEachListener("killed_daemon", killDaemonUnderSends)
	s.run("stopped_broker", stopBrokerInOutage)
	s.checkAtEnd()
}

// outageUnderConsumers begins an outage in the middle of the fetches of 20 consumers, and measures a
// producer on their network thread.
func outageUnderConsumers(s *lateSite, name string, beginOutage func()) {
	// Each topic has its own late range. The first consumer there blocks the lookups of the others.
	fetchSizes := [][]int{{headerFetch}, {4 << 20}, slices.Repeat([]int{unalignedFetch}, 6), slices.Repeat([]int{200_000}, 12)}
	var topics []string
	for _, suffix := range []string{"a", "b", "c", "d"} {
		topics = append(topics, s.javaTopic(name+"-"+suffix))
	}
	hot := name + "-hot-" + s.listener()
	s.MustDo("create", "topic="+hot)
	producer := s.newTimedProducer(hot)
	thread := s.networkThread()
	s.evictAndCache(topics...)
	alone := producer.produceFor(lateRequestTimeout, nil)
	idleSockets := s.sockets()

	s.trickle()
	var consumers []*kafkaserver.Call
	for i, topic := range topics {
		consumers = append(consumers, s.startLateConsumers(topic, fetchSizes[i]...)...)
	}
	beginOutage()
	early := producer.produceFor(lateRequestTimeout+time.Second, nil) // the daemon detects the outage
	daemonCores, threadCores := s.meterCores(s.daemonDirs()...), s.meterCores(thread)
	beside := producer.produceFor(outageLength(lateRequestTimeout)-lateRequestTimeout, nil)
	ofDaemon, ofThread := daemonCores(), threadCores()

	s.T.Logf("the producer's p99 is %v alone, %v as the outage begins (longest %v), and %v during it (longest %v)",
		alone.p99(), early.p99(), early.longest(), beside.p99(), beside.longest())
	s.T.Logf("the daemon uses %.2f cores and the network thread %.2f; %v late sends, %d more sockets",
		ofDaemon, ofThread, s.Metric("tierfs_late_sends"), s.sockets()-idleSockets)
	if beside.p99() > alone.p99()+10*time.Millisecond {
		s.T.Error("the consumers raise the producer's p99 by more than 10 ms")
	}
	if ofDaemon+ofThread >= 0.5 {
		s.T.Error("the late sends take half a core or more")
	}
	s.requireWaiting(consumers)
	s.restoreStore()
	s.requireAllRecords(consumers)
	s.awaitNoLateSend()
}

// killConsumer kills a consumer in the middle of a send, and counts what the daemon downloads.
func killConsumer(s *lateSite, name string, inOutage bool) {
	const fetchSize, chunk = 3 << 20, 1 << 20
	topic := s.newGoTopic(name, 9, "config.segment.bytes=8388608")
	before := s.Fetched() + lateCached // the metric may count the cached beginning only after its read
	s.evictAndCache(topic.name)
	idleSockets := s.sockets()

	s.trickle()
	kill := s.startMortal(topic, fetchSize)
	if inOutage {
		s.silence()
		s.let(lateRequestTimeout)
	}
	kill()
	if inOutage {
		s.let(lateRequestTimeout)
	}
	s.restoreStore()
	s.Eventually("the broker has closed the connection", func() (bool, error) { return s.sockets() <= idleSockets, nil })
	s.awaitNoLateSend()
	s.let(time.Second) // a download that continued would show now

	downloaded := s.Fetched() - before
	s.T.Logf("the daemon has downloaded %.2f MiB for a fetch that lacked %d MiB", downloaded/(1<<20), (fetchSize-lateCached)>>20)
	// The fetch may end in a further chunk, and each GET begins and ends at a batch boundary.
	if downloaded > fetchSize-lateCached+chunk+chunk/8 {
		s.T.Error("the daemon has downloaded more than the rest of the fetch")
	}
	s.readWithoutErrors(topic, topic.records)
}

// retryBrokenObject lets consumers retry a partly cached segment whose object is broken, and then
// restores the object.
func retryBrokenObject(s *lateSite, name string, breakObject func(path string) error) {
	topic := s.javaTopic(name)
	s.evictAndCache(topic)
	key := s.objectOf(topic)
	path := filepath.Join(s.Store.Root, key)
	original, err := os.ReadFile(path)
	s.Must(err)
	kept := filepath.Join(s.T.TempDir(), "object") // a link keeps the metadata, which is in extended attributes
	s.Must(os.Link(path, kept))
	s.Must(breakObject(path))
	idleSockets := s.sockets()

	consumers := s.startConsumers(topic, unalignedFetch, headerFetch)
	s.Eventually("the status names "+key, func() (bool, error) {
		problems, err := s.Daemon.Problems(s.Ctx)
		return slices.ContainsFunc(problems, func(p status.Problem) bool { return mentions(p, key) }), err
	})
	s.let(lateRequestTimeout + time.Second) // each consumer has given its first send up
	first := s.sockets() - idleSockets
	s.let(outageLength(lateRequestTimeout))
	last := s.sockets() - idleSockets
	s.T.Logf("%d consumers have %d sockets after their first timeout, and %d at the end", len(consumers), first, last)
	if last > first+len(consumers) { // each consumer may be reconnecting
		s.T.Error("the connections pile up")
	}
	s.requireWaiting(consumers)

	s.Must(os.WriteFile(kept, original, 0o644))
	s.Must(os.Rename(kept, path))
	s.requireAllRecords(consumers)
	s.awaitNoLateSend()
}

// objectOf returns the key of the largest object of a topic, which is that of its only sealed segment.
func (s *lateSite) objectOf(topic string) (key string) {
	s.T.Helper()
	sizes := s.Objects(topic)
	for other, size := range sizes {
		if size > sizes[key] {
			key = other
		}
	}
	if key == "" {
		s.T.Fatalf("%s has no object", topic)
	}
	return key
}

// mentions reports whether any text of a problem contains a word.
func mentions(p status.Problem, word string) bool {
	return strings.Contains(p.Problem+"\n"+p.Fix+"\n"+p.Detail, word)
}

// damageUncached overwrites a part of the first batch behind the cached beginning of an object.
func damageUncached(path string) error {
	object, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = object.WriteAt(make([]byte, 100), lateCached+1000)
	return errors.Join(err, object.Close())
}

// readCachedAfterLookupByTime checks that a lookup by time does not count as a share group's walk,
// after which an outage would block the partition's cached records.
func readCachedAfterLookupByTime(s *lateSite) {
	// With a sparse index, a lookup by time reads many batch headers in a row.
	searched := s.newGoTopicOfBatches("searched", 5, 100_000, "config.index.interval.bytes=1000000")
	other := s.javaTopic("failing")
	s.evictAndCache(searched.name, other)
	admin, err := kadm.NewOptClient(s.goOptions()...)
	s.Must(err)
	defer admin.Close()
	lookUpMiddleByTime(s, admin, searched)

	s.trickle()
	consumers := s.startLateConsumers(other, unalignedFetch)
	s.silence()
	s.let(lateRequestTimeout + time.Second)
	consumers = append(consumers, s.startConsumers(other, 4<<20)...) // its read fails in the detected outage
	s.let(lateRequestTimeout)
	s.requireWaiting(consumers)
	s.readWithoutErrors(searched, 200)

	s.restoreStore()
	s.requireAllRecords(consumers)
	s.awaitNoLateSend()
}

// lookUpMiddleByTime sends the request of offsetsForTimes for a record in the cached beginning.
func lookUpMiddleByTime(s *lateSite, admin *kadm.Client, topic goTopic) {
	const serial = 600
	listed, err := admin.ListOffsetsAfterMilli(s.Ctx, topic.ledger.Timestamp(serial).UnixMilli(), topic.name)
	s.Must(errors.Join(err, listed.Error()))
	s.T.Logf("the time of record %d leads to offset %d", serial, listed[topic.name][0].Offset)
}

// hangOneObject reads an evicted topic while the requests for another topic's object hang.
func hangOneObject(s *lateSite) {
	healthy := s.newGoTopic("healthy", 9)
	hanging := s.javaTopic("hanging")
	s.evictAndCache(hanging)
	key := s.objectOf(hanging)
	s.store.HangIf(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, key) })

	consumers := s.startLateConsumers(hanging, unalignedFetch, headerFetch)
	s.let(2 * lateRequestTimeout) // only hanging requests are in flight, as in an outage
	s.readWithoutErrors(healthy, healthy.records)
	s.requireWaiting(consumers)

	s.restoreStore()
	s.refuseWith503() // ends the hanging requests
	s.restoreStore()
	s.requireAllRecords(consumers)
	s.awaitNoLateSend()
}

// asFast is by how much two runs of a deletion or a shutdown may differ. Kafka's own timers account
// for that.
const asFast = 2 * time.Second

// awaitLookupTimeout lets the first lookups of an outage time out. Until then, they keep their request
// handlers and their partitions' locks, and so delay a deletion or a shutdown without any late send.
// Under TLS before Kafka 4.5, one lookup waits for the records of its send, and the next one for its own bytes.
func (s *lateSite) awaitLookupTimeout() { s.let(2*lateTimeout + time.Second) }

// deleteTopicInOutage compares the deletions of a topic without and with a late send.
func deleteTopicInOutage(s *lateSite) {
	idle, busy := s.newGoTopic("idle", 5), s.newGoTopic("busy", 5)
	s.evictAndCache(idle.name, busy.name)
	s.trickle()
	kill := s.startMortal(busy, 3<<20)
	s.silence()
	if !s.sendsWait() {
		s.awaitLookupTimeout()
	}
	remove := func(topic string) time.Duration {
		began := time.Now()
		s.MustDo("delete", "topic="+topic)
		s.Eventually("the directory of "+topic+" is gone", func() (bool, error) { return len(s.Directories(topic+"-", "")) == 0, nil })
		return time.Since(began).Round(time.Millisecond)
	}
	without := remove(idle.name)
	with := remove(busy.name)
	s.T.Logf("a deletion takes %v without a late send, and %v with one", without, with)
	if with > without+asFast {
		s.T.Error("the late send delays the deletion")
	}
	kill()
	s.restoreStore()
	s.awaitNoLateSend()
}

// killDaemonUnderSends kills the daemon while the store trickles, and again during an outage.
func killDaemonUnderSends(s *lateSite) {
	first, second := s.javaTopic("takeover-a"), s.javaTopic("takeover-b")
	s.evictAndCache(first, second)
	killDaemon := func() {
		takeovers := s.Status().Takeovers
		_, err := s.Daemon.KillRole(daemon.Serves)
		s.Must(err)
		s.Must(s.Daemon.TakenOver(s.Ctx, takeovers+1))
	}

	s.trickle()
	consumers := slices.Concat(s.startLateConsumers(first, headerFetch), s.startLateConsumers(second, unalignedFetch, 4<<20))
	killDaemon()
	s.let(time.Second)
	s.silence()
	s.let(lateRequestTimeout)
	killDaemon()
	s.let(2 * lateRequestTimeout)
	s.requireWaiting(consumers)
	s.restoreStore()
	s.requireAllRecords(consumers)
	s.awaitNoLateSend()
}

// stopBrokerInOutage compares a shutdown without late sends to one with late sends on both listeners.
func stopBrokerInOutage(s *lateSite) {
	var topics []string
	for _, l := range s.listeners() {
		topics = append(topics, l.javaTopic("stopped"))
	}
	restart := func() time.Duration {
		began := time.Now()
		s.Must(s.Broker.Stop())
		took := time.Since(began).Round(time.Millisecond)
		s.restoreStore()
		_, err := os.Stat(filepath.Join(s.View(), ".kafka_cleanshutdown"))
		s.Must(errors.Join(err, s.Broker.Start(s.Ctx)))
		return took
	}
	s.evictAndCache(topics...)
	s.trickle()
	s.silence()
	without := restart()

	s.trickle()
	var consumers []*kafkaserver.Call
	for i, l := range s.listeners() {
		consumers = append(consumers, l.startLateConsumers(topics[i], unalignedFetch, headerFetch)...)
	}
	s.silence()
	s.awaitLookupTimeout()
	s.requireWaiting(consumers)
	with := restart()
	s.T.Logf("a shutdown takes %v without late sends, and %v with them", without, with)
	if with > without+asFast {
		s.T.Error("the late sends delay the shutdown")
	}
	s.requireAllRecords(consumers)
}
