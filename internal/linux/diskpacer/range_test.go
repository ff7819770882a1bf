package diskpacer

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/linux/diskwatch"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// These tests draw disks and loads from the whole range that a pacer meets.

// scenario is a disk and the load of its broker. Rates are in MiB/s.
type scenario struct {
	device
	burst    int64 // the factor by which the disk is faster until its credit ends
	ingest   int64
	consumer float64 // 0 if no consumer lags
	syncs    bool
}

// consumerRequest is the size of the kernel's read-ahead for a lagging consumer.
const consumerRequest = 4 * mib

// logUniform draws a number whose order of magnitude is uniform.
func logUniform(r *rand.Rand, low, high float64) float64 {
	return low * math.Pow(high/low, r.Float64())
}

func milliseconds(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

// drawDisk returns a scenario without a load.
func drawDisk(r *rand.Rand) scenario {
	s := scenario{burst: 1}
	s.mibPerSecond = int64(logUniform(r, 30, 500))
	s.iops = int64(logUniform(r, 200, 16000))
	s.latency = milliseconds(logUniform(r, 0.1, 50))
	s.throttled = r.IntN(3) == 0
	if r.IntN(3) == 0 {
		s.seek = milliseconds(logUniform(r, 2, 15))
	}
	if r.IntN(4) == 0 {
		s.burst = 2 + r.Int64N(4)
	}

	// A queue that does not cover the latency would itself be the disk's limit.
	coversLatency := int(2 * s.latency / s.occupied(blockSize))
	s.writeDepth = max(16<<r.IntN(4), coversLatency)
	return s
}

// run starts the broker's load and a backlog, and calls test once the disk's burst credit has ended.
// However saturated the disk is, it must never count as stalled.
func (c scenario) run(t *testing.T, test func(*testing.T, *simulation)) {
	simulate(t, c.device, c.ingest, func(t *testing.T, s *simulation) {
		s.change(func(d *device) { d.mibPerSecond, d.iops = c.burst*c.mibPerSecond, c.burst*c.iops })
		if c.syncs {
			s.startSyncs()
		}
		if c.consumer > 0 {
			s.startConsumer(c.consumer, consumerRequest)
		}
		s.start(Upload, 4)
		var watchdog diskwatch.Watchdog
		s.running.Go(func() { watchdog.Run(s.ctx, probedDisk{s, s.files.Add(1)}, slog.New(slog.DiscardHandler)) })
		time.Sleep(15 * time.Second)

		s.change(func(d *device) { *d = c.device })
		test(t, s)
		if watchdog.TimeStalled() > 0 {
			t.Errorf("the disk counted as stalled in %+v", c)
		}
	})
}

// probedDisk is the device for a watchdog, which has to do without a count of the writes.
type probedDisk struct {
	*simulation
	file int64
}

func (d probedDisk) Probe()       { time.Sleep(time.Until(d.submit(writing, d.file, 4096))) }
func (probedDisk) Writes() uint64 { return 0 }

func forSeeds(t *testing.T, test func(*testing.T, *rand.Rand)) {
	first := seedtest.Seed(t)
	for seed := first; seed < first+60; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

// If the disk can carry the broker and one read of its ingest, a backlog shrinks, and the broker gets
// all that it needs.
func TestKeepsUpThenYields(t *testing.T) {
	forSeeds(t, func(t *testing.T, r *rand.Rand) {
		c := drawDisk(r)
		c.syncs = r.IntN(2) == 0

		// The loads take up to 70 % of the disk's time, if each request needs a seek.
		share := 0.7 * r.Float64()
		if c.throttled { // the disk is partly idle while the kernel raises the write depth again
			share *= 0.8
		}
		if c.syncs {
			share *= 1 - 10*(c.occupied(4096)+c.seek).Seconds()
		}
		if r.IntN(2) == 0 {
			oneAtATime := consumerRequest / mib / (c.occupied(consumerRequest) + c.seek + c.latency).Seconds()
			c.consumer = share / 2 * oneAtATime
			share /= 2
		}
		writing := c.capacity(region)
		if c.throttled && c.consumer > 0 { // the consumer's reads keep the kernel at one write in flight
			writing = float64(blockSize) / mib / (c.occupied(blockSize) + c.seek + c.latency).Seconds()
		}
		c.ingest = int64(share / (1/writing + 1/c.capacity(MinRequest)))

		c.run(t, func(t *testing.T, s *simulation) {
			m := s.measure()
			if got := m.rates[Upload]; got < 1.1*float64(c.ingest) || got < 0.2*c.capacity(MinRequest) {
				t.Errorf("uploads got %.1f MiB/s in %+v", got, c)
			}
			const rounding = 2.0 * consumerRequest / mib / 30
			if m.dirty > 4*c.ingest || m.consumed < 0.9*c.consumer-rounding {
				t.Errorf("%d MiB were dirty, and the consumer got %.1f MiB/s in %+v", m.dirty, m.consumed, c)
			}
		})
	})
}

// If the disk cannot carry both, the broker comes first, but only until the disk is nearly full.
func TestDiskNeverFills(t *testing.T) {
	forSeeds(t, func(t *testing.T, r *rand.Rand) {
		c := drawDisk(r)
		c.ingest = int64((0.55 + 0.3*r.Float64()) * c.capacity(region))

		c.run(t, func(t *testing.T, s *simulation) {
			if !c.throttled && c.seek == 0 {
				if m := s.measure(); m.dirty > 4*c.ingest {
					t.Errorf("%d MiB were dirty in %+v", m.dirty, c)
				}
			}

			// The broker's writes are not paced, so the uploads need a longer queue than theirs.
			s.start(Upload, 4)

			// The last tenth of the disk takes half a minute of ingest.
			total := 300 * c.ingest * mib
			used := func() int64 { return s.accepted.Load() - s.moved[Upload].Load() }
			before := total*89/100 - used()
			for range 24 {
				time.Sleep(5 * time.Second)
				now := before + used()
				if now >= total {
					t.Fatalf("the disk is full in %+v", c)
				}
				s.SetUsage(now, total, now > total*90/100)
			}
		})
	})
}
