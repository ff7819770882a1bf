package diskpace

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// device describes a disk whose reads and writes share one budget, first come, first served.
type device struct {
	mibPerSecond, iops int64
	latency            time.Duration // of the network, which adds to each request
	writeDepth         int           // how many writes the kernel queues
}

// simulation is a device with a broker and a pacer.
type simulation struct {
	*Pacer
	ctx     context.Context
	running sync.WaitGroup

	ingest atomic.Int64 // MiB/s
	dirty  atomic.Int64 // bytes
	moved  [kinds]atomic.Int64

	deviceMu sync.Mutex
	device   device
	free     time.Time
}

// simulate runs a test in a bubble, with a broker that writes ingest MiB/s.
func simulate(t *testing.T, d device, ingest int64, test func(*testing.T, *simulation)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &simulation{Pacer: New(nil), ctx: ctx, device: d}
		defer s.running.Wait()
		defer cancel()

		s.ingest.Store(ingest)
		filled := make(chan time.Time, 1<<16)
		s.running.Go(func() { s.produce(filled) })
		s.running.Go(func() { s.writeBack(filled, d.writeDepth) })
		test(t, s)
	})
}

// submit queues a transfer, and returns when it will be done.
func (s *simulation) submit(bytes int64) time.Time {
	s.deviceMu.Lock()
	defer s.deviceMu.Unlock()
	byBytes := time.Duration(bytes) * time.Second / time.Duration(s.device.mibPerSecond*mib)
	byRequests := time.Duration(bytes/blockSize) * time.Second / time.Duration(s.device.iops)
	s.free = later(s.free, time.Now()).Add(max(byBytes, byRequests))
	return s.free.Add(s.device.latency)
}

// produce writes a second's MiB at once, as the mount's write-back does.
func (s *simulation) produce(filled chan<- time.Time) {
	defer close(filled)
	for s.ctx.Err() == nil {
		for range s.ingest.Load() {
			s.dirty.Add(mib)
			s.BrokerWrote(mib, 0)
			filled <- time.Now()
		}
		time.Sleep(time.Second)
	}
}

func (s *simulation) writeBack(filled <-chan time.Time, depth int) {
	queue := make([]time.Time, depth)
	for at := range filled {
		for range mib / blockSize {
			time.Sleep(time.Until(queue[0]))
			queue = append(queue[1:], s.submit(blockSize))
		}
		s.dirty.Add(-mib)
		if len(filled) == 0 {
			at = time.Now()
		}
		s.WroteBack(time.Since(at))
	}
}

// start runs workers that transfer as much as they may.
func (s *simulation) start(work Work, workers int) {
	for range workers {
		s.running.Go(func() {
			_ = Write(s.For(s.ctx, work), 0, 1<<50, func(_, n int64) error {
				time.Sleep(time.Until(s.submit(n)))
				s.moved[work].Add(n)
				return s.ctx.Err()
			})
		})
	}
}

// measure returns the MiB/s of each work in half a minute, and the most MiB that were dirty.
func (s *simulation) measure() (rates [kinds]float64, dirty int64) {
	const seconds = 30
	for i := range s.moved {
		s.moved[i].Store(0)
	}
	for range 10 * seconds {
		time.Sleep(time.Second / 10)
		dirty = max(dirty, s.dirty.Load()/mib)
	}
	for i := range s.moved {
		rates[i] = float64(s.moved[i].Load()) / mib / seconds
	}
	return rates, dirty
}
