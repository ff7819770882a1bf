//go:build nightly

package coldread

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	consumers "github.com/tierfs/tierfs/integration/internal/clients"
)

// TestEveryClient has 50 consumers of five libraries each read eight evicted partitions, with the
// default settings of tierfs, the broker and the libraries. While the store responds, no application
// gets an error. In an outage, with a short fetch.timeout, each library behaves as
// docs/reference/limits.md says. In every case all records arrive as they were produced.
//
// The test is not parallel, because its consumers would starve the brokers of other tests.
func TestEveryClient(t *testing.T) {
	e := newEveryClient(t)
	t.Run("latency", func(t *testing.T) { e.in(t).healthy(libraries, plaintext) })
	t.Run("bandwidth", func(t *testing.T) { e.in(t).throttled() })
	t.Run("tls", func(t *testing.T) { e.in(t).healthy(libraries, encrypted) })
	t.Run("share group", func(t *testing.T) { e.in(t).shareGroup() })
	t.Run("closed connection", func(t *testing.T) { e.in(t).closedConnection() })
	t.Run("outage", func(t *testing.T) { e.in(t).outage() })
	e.CheckOnline()
}

// healthy runs all consumers against a store that responds.
func (e *everyClient) healthy(libraries []consumers.Library, over listener) {
	fetched, reads, sends := e.Fetched(), e.failedReads(), e.failedSends()
	var running []*consumers.Consumers
	for _, library := range libraries {
		running = append(running, e.consume(library, over, e.topicsOf(library)))
	}
	for _, c := range running {
		e.noErrors(c.Library, e.finish(c))
	}
	fetched = e.Fetched() - fetched
	e.T.Logf("%.0f MiB were fetched, and %.0f reads failed, %.0f of them as deferred sends",
		fetched/(1<<20), e.failedReads()-reads, e.failedSends()-sends)
	if fetched < 0.9*float64(e.evictedBytes) {
		e.T.Errorf("the partitions were not cold: %.0f of %d bytes were fetched", fetched, e.evictedBytes)
	}
}

// throttled limits the downloads to less than 200 KiB/s for each consumer.
func (e *everyClient) throttled() {
	e.proxy.Latency(30 * time.Millisecond)
	restore := e.setFetch(`bandwidth = "8 MiB/s"`)
	defer restore()
	e.healthy(libraries, plaintext)
}

// setFetch applies a line of the table [fetch], with a reload that has the given flags.
func (e *everyClient) setFetch(line string, flags ...string) (restore func()) {
	reload := func(settings string) {
		e.Must(os.WriteFile(e.Daemon.Config(), []byte(settings), 0o600))
		e.Tierfs(slices.Concat([]string{"reload"}, flags, []string{e.View()})...)
	}

	settings, err := os.ReadFile(e.Daemon.Config())
	e.Must(err)
	reload(fmt.Sprintf("%s\n[fetch]\n%s\n", settings, line))
	return func() { reload(string(settings)) }
}

// shareGroup replaces the Java consumers with the members of a share group. A record that Kafka
// archives after five failed deliveries never arrives.
func (e *everyClient) shareGroup() {
	shareFromStart(e.Node, e.kafka, e.group())
	withShareGroup := slices.Clone(libraries)
	withShareGroup[slices.Index(libraries, consumers.Java)] = consumers.ShareGroup
	e.healthy(withShareGroup, plaintext)
}

// closedConnection makes Kafka close a consumer's connection in the middle of a response. The
// lookups find the first batch headers in the chunk cache, so only the send needs the store.
func (e *everyClient) closedConnection() {
	e.proxy.Latency(0)
	for _, library := range libraries {
		for _, topic := range e.topicsOf(library)[1:3] {
			e.cacheFirstBatches(topic)
		}
	}
	for _, library := range libraries {
		for i, over := range []listener{plaintext, encrypted} {
			topic := e.topicsOf(library)[1+i]
			e.proxy.Latency(time.Hour)
			failures := e.failedReads()
			c := e.consume(library, over, []string{topic})
			e.Eventually("a send fails", func() (bool, error) { return e.failedReads() > failures || c.Report().Done(), nil })
			if c.Report().Missing == 0 {
				e.T.Errorf("%s has read %s without a store", library, topic)
			}
			e.proxy.Latency(0)
			e.noErrors(library, e.finish(c))
		}
	}
}

// cacheFirstBatches loads the first few batches of each partition of a topic into the chunk cache.
func (e *everyClient) cacheFirstBatches(topic string) {
	for partition := range consumers.Partitions {
		path := filepath.Join(e.View(), fmt.Sprint(topic, "-", partition), "00000000000000000000.log")
		file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
		e.Must(err)

		// A batch has up to 16 KiB. A miss at offset 0 would download the whole chunk.
		_, err = file.ReadAt(make([]byte, 32<<10), 1)
		e.Must(errors.Join(err, file.Close()))
	}
}

// outage lets the store hang until a fetch of each library has failed. The expected errors are those
// of the table in docs/reference/limits.md.
func (e *everyClient) outage() {
	const javaWarning = "Unknown server error while fetching"
	expected := map[consumers.Library]string{
		consumers.Librdkafka:  "Unknown broker error",
		consumers.FranzGo:     "UNKNOWN_SERVER_ERROR",
		consumers.KafkaPython: "UnknownError",
		consumers.KafkaJS:     "crash: KafkaJSNonRetriableError",
	}

	// With the default, a fetch that has a slot fails only after 20 s.
	restore := e.setFetch(`timeout = "1s"`, "--restart")
	defer restore()

	e.proxy.Latency(time.Hour)
	var running []*consumers.Consumers
	for _, library := range libraries {
		running = append(running, e.consume(library, plaintext, e.topicsOf(library)[1:3]))
	}
	for _, c := range running {
		e.Eventually(fmt.Sprint("a fetch of ", c.Library, " fails"), func() (bool, error) {
			r := c.Report()
			return r.Done() || len(r.Errors) > 0 || anyContains(r.Log, javaWarning), nil
		})
	}
	e.proxy.Latency(0)
	for _, c := range running {
		r := e.finish(c)
		if c.Library == consumers.Java {
			e.noErrors(c.Library, r)
		} else if !anyContains(r.Errors, expected[c.Library]) {
			e.T.Errorf("%s has not reported %q", c.Library, expected[c.Library])
		}
	}
}

func anyContains(lines []string, text string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) })
}
