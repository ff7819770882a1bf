//go:build system

package kernels

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	// cachedBytes is the length of the cached beginning of each segment, which is one chunk.
	cachedBytes = 1 << 20
	// headerSize is the size of the read with which a lookup begins.
	headerSize = 17
	// tlsRead is the size of the reads of a TLS send, except for the last one.
	tlsRead = 32 << 10

	oneChunk = "[cache]\nchunk_size = \"1 MiB\"\nreadahead_max = 0\n"
	// neverDown keeps the daemon from taking a slow machine for an outage.
	neverDown = "[fetch]\ntimeout = \"30 m\"\nbusy_timeout = \"10 m\"\n"
	// shortTimeout is a timeout that an outage soon outlasts.
	shortTimeout = "[fetch]\ntimeout = \"1 s\"\n"
)

// TestEAGAIN checks the errors that a simulated Kafka gets for sends of late data. Kernels differ in
// whether they pass the daemon's error on to the reader.
func TestEAGAIN(t *testing.T) {
	t.Parallel()
	t.Run("late", testLateSends)
	t.Run("outage", testOutage)
	t.Run("before Kafka 4.5", testEarlierKafka)
}

func testLateSends(t *testing.T) {
	t.Parallel()
	f := newFetches(t, true, neverDown)
	f.delayStore()
	sends := []*pendingSend{
		f.startLate(f.acrossHole(0, false)),
		f.startLate(f.acrossHole(1, true)),
		f.startLate(f.endingLikeLookup(2)),
	}
	wait.Eventually(t, "the gauge counts the sends", func() bool { return f.lateSends() == len(sends) })
	f.requireServed(f.start(kafkasim.Send{Region: f.region(3, 0, cachedBytes/2)})) // the thread is free

	f.restoreStore()
	for _, send := range sends {
		f.requireServed(send)
	}
	wait.Eventually(t, "the gauge returns to 0", func() bool { return f.lateSends() == 0 })
}

func testOutage(t *testing.T) {
	t.Parallel()
	f := newFetches(t, true, shortTimeout)
	check(t, f.store.Set(f.ctx, proxy.SlowDown))
	stuck := []*pendingSend{f.startLate(f.acrossHole(0, true)), f.startLate(f.endingLikeLookup(1))}

	if r := f.start(f.acrossHole(2, false)).wait(); r.Failure != "sendfile: input/output error" {
		t.Errorf("a plaintext send ends with %q; want an I/O error of sendfile", r.Failure)
	}
	wait.Eventually(t, "the scheduler has read the failed region", func() bool { return f.state().Checks > 0 })
	r, err := f.server.Check(f.acrossHole(3, false).Region)
	if err != nil || r.Failure != "" || r.Delays == 0 {
		t.Errorf("a read of the scheduler has %d delays, and ends with %q, %v; want EAGAIN", r.Delays, r.Failure, err)
	}

	// A client's retry must leave no further send behind, so the lookup of its cached start fails too.
	for name, header := range map[string]kafkasim.Region{
		"missing data":              f.region(3, cachedBytes*3/2, headerSize),
		"the start of a stuck send": f.region(0, stuck[0].send.Offset, headerSize),
	} {
		if r, err := f.server.Lookup(header); err != nil || r.Failure != "pread: input/output error" {
			t.Errorf("a lookup of %s ends with %q, %v; want an I/O error", name, r.Failure, err)
		}
	}
	time.Sleep(1500 * time.Millisecond) // the outage must outlast the timeout

	f.restoreStore()
	for _, send := range stuck {
		f.requireServed(send)
	}
}

func testEarlierKafka(t *testing.T) {
	t.Parallel()
	f := newFetches(t, false, shortTimeout)
	check(t, f.store.Set(f.ctx, proxy.SlowDown))
	for _, send := range []kafkasim.Send{f.endingLikeLookup(0), f.acrossHole(1, true)} {
		if r := f.start(send).wait(); r.Delays > 0 || r.Failure == "" {
			t.Errorf("a TLS send of %d bytes has %d delays, and ends with %q; want only an error", send.Size, r.Delays, r.Failure)
		}
	}

	f = newFetches(t, false, neverDown)
	f.delayStore()
	plaintext := f.startLate(f.acrossHole(0, false))
	requested := f.watchRequests(1)
	tls := f.start(f.acrossHole(1, true))
	wait.Eventually(t, "the TLS send misses the cache", requested)
	f.restoreStore()
	f.requireServed(plaintext)
	if r := tls.wait(); r.Delays > 0 {
		t.Errorf("a late TLS send has got EAGAIN %d times", r.Delays)
	}
}
