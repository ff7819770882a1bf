package diskpacer

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	mib = 1 << 20
	// region is how much of one file the broker's write-back writes in sequence.
	region = 2 * mib
	// processingRate is the speed in bytes per second at which a worker hashes and sends its data.
	processingRate = 500 * mib
)

// device describes a disk whose reads and writes share one budget, first come, first served.
type device struct {
	mibPerSecond, iops int64
	latency            time.Duration // of the network, which adds to each request
	seek               time.Duration // which occupies the disk whenever it turns to another file
	writeDepth         int           // how many writes the kernel queues
	// throttled makes the kernel halve that number for each tenth of a second with a read, and double
	// it for each without one, as its write-back throttling does.
	throttled bool
}

// occupied returns for how long a sequential transfer occupies the device, without a seek.
func (d device) occupied(bytes int64) time.Duration {
	byBytes := time.Duration(bytes) * time.Second / time.Duration(d.mibPerSecond*mib)
	byRequests := time.Duration(wholeBlocks(bytes)/blockSize) * time.Second / time.Duration(d.iops)
	return max(byBytes, byRequests)
}

// capacity returns the MiB/s that the device transfers in requests of a size.
func (d device) capacity(size int64) float64 {
	return float64(size) / mib / (d.occupied(size) + d.seek).Seconds()
}

// simulation is a device with a broker and a pacer.
type simulation struct {
	*Pacer
	ctx     context.Context
	running sync.WaitGroup

	ingest   atomic.Int64 // MiB/s
	accepted atomic.Int64 // bytes
	dirty    atomic.Int64 // bytes
	consumed atomic.Int64 // bytes
	moved    [kinds]atomic.Int64
	files    atomic.Int64 // generates ids

	deviceMu sync.Mutex
	device   device
	free     time.Time // when all accepted requests are done
	head     int64     // the file of the latest request
	lastRead time.Time // when the latest read is done
	halvings int       // of the write depth
}

// simulate runs a test in a bubble, with a broker that writes ingest MiB/s.
func simulate(t *testing.T, d device, ingest int64, test func(*testing.T, *simulation)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &simulation{Pacer: New(nil), ctx: ctx, device: d}
		defer s.running.Wait()
		defer cancel()

		s.ingest.Store(ingest)
		filled := make(chan time.Time, 8*int(d.capacity(region))/2) // the limit on dirty pages: 8 s
		s.running.Go(func() { s.produce(filled) })
		s.running.Go(func() { s.writeBack(filled) })
		if d.throttled {
			s.running.Go(s.throttle)
		}
		test(t, s)
	})
}

// submit queues a transfer of a file, and returns when it will be done.
func (s *simulation) submit(d direction, file, bytes int64) time.Time {
	s.deviceMu.Lock()
	defer s.deviceMu.Unlock()

	s.free = later(s.free, time.Now()).Add(s.device.occupied(bytes))
	if file != s.head {
		s.free = s.free.Add(s.device.seek)
	}
	s.head = file

	done := s.free.Add(s.device.latency)
	if d == reading {
		s.lastRead = done
	}
	return done
}

// change changes the device.
func (s *simulation) change(f func(*device)) {
	s.deviceMu.Lock()
	defer s.deviceMu.Unlock()
	f(&s.device)
}

// produce writes two seconds' MiB at once, as the mount's write-back does.
func (s *simulation) produce(filled chan<- time.Time) {
	defer close(filled)
	for s.ctx.Err() == nil {
		next := time.Now().Add(2 * time.Second)
		for range s.ingest.Load() {
			began := time.Now()
			filled <- began
			s.dirty.Add(region)
			s.accepted.Add(region)
			s.BrokerWrote(region, time.Since(began))
		}
		time.Sleep(time.Until(next))
	}
}

func (s *simulation) writeBack(filled <-chan time.Time) {
	var queued []time.Time
	for at := range filled {
		file := s.files.Add(1)
		for range region / blockSize {
			for len(queued) >= s.writeDepth() {
				time.Sleep(time.Until(queued[0]))
				queued = queued[1:]
			}
			queued = append(queued, s.submit(writing, file, blockSize))
		}

		s.dirty.Add(-region)
		if len(filled) == 0 {
			at = time.Now()
		}
		s.WroteBack(time.Since(at))
	}
}

func (s *simulation) writeDepth() int {
	s.deviceMu.Lock()
	defer s.deviceMu.Unlock()
	return s.device.writeDepth >> s.halvings
}

func (s *simulation) throttle() {
	const window = 100 * time.Millisecond
	for s.ctx.Err() == nil {
		time.Sleep(window)
		s.change(func(d *device) {
			switch {
			case time.Since(s.lastRead) >= window:
				s.halvings = max(s.halvings-1, 0)
			case d.writeDepth>>s.halvings > 1:
				s.halvings++
			}
		})
	}
}

// brokerRequest sends one request that the broker waits for, and returns how long it took.
func (s *simulation) brokerRequest(d direction, file, bytes int64) time.Duration {
	took := time.Until(s.submit(d, file, bytes))
	time.Sleep(took)
	s.BrokerWaited(took)
	return took
}

// startSyncs makes the broker sync a small file ten times a second.
func (s *simulation) startSyncs() {
	file := s.files.Add(1)
	s.running.Go(func() {
		for s.ctx.Err() == nil { // testrules: a simulated broker's load, in a bubble
			time.Sleep(100*time.Millisecond - s.brokerRequest(writing, file, 4096))
		}
	})
}

// startConsumer starts a lagging consumer that wants some MiB/s, and reads size bytes at a time.
func (s *simulation) startConsumer(mibPerSecond float64, size int64) {
	file := s.files.Add(1)
	interval := time.Duration(float64(size) / mib / mibPerSecond * float64(time.Second))
	s.running.Go(func() {
		for due := time.Now(); s.ctx.Err() == nil; due = due.Add(interval) {
			time.Sleep(time.Until(due))
			s.brokerRequest(reading, file, size)
			s.consumed.Add(size)
		}
	})
}

// start runs workers that each read a file of their own, as fast as they may.
func (s *simulation) start(work Work, workers int) {
	for range workers {
		file := s.files.Add(1)
		s.running.Go(func() {
			for s.ctx.Err() == nil {
				var got int64
				_ = job{s.Pacer, work}.do(s.ctx, reading, MaxRequest, func(n int64) (int64, error) {
					time.Sleep(time.Until(s.submit(reading, file, n)))
					got = n
					return n, nil
				})
				s.moved[work].Add(got)
				time.Sleep(time.Duration(got) * time.Second / processingRate)
			}
		})
	}
}

// A measurement has rates in MiB/s.
type measurement struct {
	rates    [kinds]float64
	consumed float64
	dirty    int64 // the most MiB
}

// measure runs the simulation for half a minute.
func (s *simulation) measure() (m measurement) {
	const seconds = 30
	s.consumed.Store(0)
	for i := range s.moved {
		s.moved[i].Store(0)
	}

	for range 10 * seconds {
		time.Sleep(time.Second / 10)
		m.dirty = max(m.dirty, s.dirty.Load()/mib)
	}

	m.consumed = float64(s.consumed.Load()) / mib / seconds
	for i := range s.moved {
		m.rates[i] = float64(s.moved[i].Load()) / mib / seconds
	}
	return m
}
