package diskpacer

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/stall"
)

func cloudVolume(writeDepth int) device {
	return device{mibPerSecond: 125, iops: 3000, writeDepth: writeDepth}
}

func distantVolume() device {
	return device{mibPerSecond: 150, iops: 3000, latency: 25 * time.Millisecond, writeDepth: 64}
}

// wantShare checks that the broker's writes keep up, and that uploads get a share of the rest.
func (s *simulation) wantShare(t *testing.T, capacity int64, share float64) {
	t.Helper()
	ingest := s.ingest.Load()
	m := s.measure()
	if m.dirty > 3*ingest {
		t.Errorf("%d MiB were dirty at an ingest of %d MiB/s", m.dirty, ingest)
	}
	if left := float64(capacity - ingest); m.rates[Upload] < share*left {
		t.Errorf("uploads got %.1f of the %.0f MiB/s that the broker leaves", m.rates[Upload], left)
	}
}

func TestBacklogTakesWhatTheBrokerLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		device
		capacity int64
	}{
		"a deep queue":         {cloudVolume(64), 125},
		"throttled write-back": {cloudVolume(1), 125},
		"a small volume":       {device{mibPerSecond: 32, iops: 750, writeDepth: 4}, 32},
		"a limit of IOPS":      {device{mibPerSecond: 1000, iops: 200, writeDepth: 16}, 50},
		"a distant volume":     {distantVolume(), 150},
		"a fast volume":        {device{mibPerSecond: 1000, iops: 16000, latency: time.Millisecond, writeDepth: 64}, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, c.device, 0, func(t *testing.T, s *simulation) {
				s.start(Upload, 4)
				s.wantShare(t, c.capacity, 0.9)
				s.ingest.Store(c.capacity / 5)
				s.wantShare(t, c.capacity, 0.7)
				s.ingest.Store(3 * c.capacity / 5)
				s.wantShare(t, c.capacity, 0.7)
			})
		})
	}
}

// One reader has one request at a time, so only that request's size can hide the latency.
func TestOneReaderOnADistantVolume(t *testing.T) {
	simulate(t, distantVolume(), 0, func(t *testing.T, s *simulation) {
		s.start(Backup, 1)
		if got := s.measure().rates[Backup]; got < 75 {
			t.Errorf("got %.1f MiB/s", got)
		}
	})
}

func TestDiskBecomesDistant(t *testing.T) {
	simulate(t, cloudVolume(64), 0, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		s.wantShare(t, 125, 0.9)

		s.change(func(d *device) { d.latency = 50 * time.Millisecond })
		s.measure()
		s.wantShare(t, 125, 0.85)
	})
}

func TestBaselineIgnoresOutliers(t *testing.T) {
	var b baseline
	for _, ms := range []time.Duration{25, 300, 0, 26, 200, 27, 0, 150, 28, 400} {
		b.add(time.Time{}, ms*time.Millisecond)
	}
	if b.latency != 25*time.Millisecond {
		t.Errorf("got %v", b.latency)
	}
}

// Beside a broker that needs the whole disk, uploads keep a small share, until the pacing is off.
func TestOverloadedDisk(t *testing.T) {
	simulate(t, cloudVolume(4), 130, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		s.start(Check, 1)
		s.measure()
		rates := s.measure().rates
		isSmall := rates[Upload] >= 0.5 && rates[Upload]+rates[Check] <= 2
		if !isSmall || !s.Limits(Upload) || s.Limits(Backup) {
			t.Errorf("got %.1f MiB/s; limited: %v", rates, s.Limits(Upload))
		}

		s.SetEnabled(false)
		if rates := s.measure().rates; rates[Upload] < 125/2 || s.Limits(Upload) || s.Yields() {
			t.Errorf("got %.1f MiB/s without pacing; limited: %v", rates, s.Limits(Upload))
		}

		s.SetEnabled(true)
		s.measure()
		if rates := s.measure().rates; rates[Upload] > 2 {
			t.Errorf("got %.1f MiB/s with pacing again", rates)
		}
	})
}

func TestPressure(t *testing.T) {
	simulate(t, cloudVolume(4), 0, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		s.start(Rehydrate, 1)
		s.SetUsage(910, 1000, true)
		if rates := s.measure().rates; rates[Upload] < 100 || rates[Rehydrate] < 0.5 {
			t.Errorf("got %.1f MiB/s on a nearly full disk", rates)
		}

		s.ingest.Store(130)
		s.measure()
		if rates := s.measure().rates; rates[Upload] > 2 {
			t.Errorf("got %.1f MiB/s beside a busy broker, although the usage is steady", rates)
		}

		s.SetUsage(920, 1000, true)
		if rates := s.measure().rates; rates[Upload] < 125/2 || rates[Rehydrate] > 5 {
			t.Errorf("got %.1f MiB/s while the usage rises", rates)
		}

		s.start(Compare, 1)
		if rates := s.measure().rates; rates[Compare] < 125/2 || rates[Upload] > 5 {
			t.Errorf("got %.1f MiB/s with work that frees space sooner", rates)
		}

		s.SetUsage(905, 1000, true)
		s.measure()
		if rates := s.measure().rates; rates[Compare] > 2 {
			t.Errorf("got %.1f MiB/s after the usage has fallen", rates)
		}
	})
}

func TestEarlierUploadsAreUrgentToo(t *testing.T) {
	simulate(t, cloudVolume(4), 60, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		s.start(Evict, 4)
		for _, used := range []int64{910, 920} {
			s.SetUsage(used, 1000, true)
			if rates := s.measure().rates; rates[Upload] < rates[Evict]/2 {
				t.Errorf("got %.1f MiB/s", rates)
			}
		}
	})
}

func TestPriorities(t *testing.T) {
	simulate(t, device{mibPerSecond: 32, iops: 750, writeDepth: 16}, 8, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		for _, work := range []Work{Rehydrate, Backup} {
			s.start(work, 1)
			rates := s.measure().rates
			if rates[work] < 24*0.7 || rates[Upload] < 0.5 {
				t.Errorf("with %v: %.1f MiB/s", work, rates)
			}
		}
	})
}

// A broker that waits for each of its requests finds only a short queue.
func TestSynchronousBroker(t *testing.T) {
	simulate(t, cloudVolume(1), 0, func(t *testing.T, s *simulation) {
		s.start(Upload, 16)
		const requests = 1000
		began := time.Now()
		for range requests {
			s.brokerRequest(writing, 0, 4096)
		}
		if mean := time.Since(began) / requests; mean > slowOperation {
			t.Errorf("a request took %v", mean)
		}
	})
}

// Neither the disk's latency nor the size of a request is a sign of saturation.
func TestSlowStoreIsNoBusyDisk(t *testing.T) {
	simulate(t, distantVolume(), 0, func(t *testing.T, s *simulation) {
		s.startSyncs()
		for range 100 {
			err := Write(s.For(s.ctx, Upload), 0, MaxRequest, func(_, n int64) error {
				time.Sleep(time.Until(s.submit(writing, 0, n)))
				return nil
			})
			s.BrokerWrote(4096, distantVolume().latency)
			if err != nil || s.Limits(Upload) {
				t.Fatalf("limited: %v; %v", s.Limits(Upload), err)
			}
			time.Sleep(time.Second / 2)
		}
	})
}

func TestWaitEndsOnlyByCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := New(nil).For(t.Context(), Upload)
		slow := func(int64, int64) error {
			time.Sleep(time.Hour)
			return nil
		}
		go func() { _ = Write(ctx, 0, blockSize, slow) }()
		synctest.Wait()

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := Write(short, 0, blockSize, slow); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a canceled wait: %v", err)
		}

		watched, cancel := stall.WithTimeout(ctx, time.Second, stall.MinRate)
		defer cancel()
		if err := errors.Join(Write(watched, 0, blockSize, slow), watched.Err()); err != nil {
			t.Errorf("the wait counted as a stall: %v", err)
		}
	})
}
