package diskpace

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/base/stall"
)

func cloudVolume(writeDepth int) device {
	return device{mibPerSecond: 125, iops: 3000, writeDepth: writeDepth}
}

// wantShare checks that the broker's writes keep up, and that uploads get a share of the rest.
func (s *simulation) wantShare(t *testing.T, capacity int64, share float64) {
	t.Helper()
	ingest := s.ingest.Load()
	rates, dirty := s.measure()
	if dirty > 2*ingest {
		t.Errorf("%d MiB were dirty at an ingest of %d MiB/s", dirty, ingest)
	}
	if left := float64(capacity - ingest); rates[Upload] < share*left {
		t.Errorf("uploads got %.1f of the %.0f MiB/s that the broker leaves", rates[Upload], left)
	}
}

func TestBacklogTakesWhatTheBrokerLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		device
		capacity int64
	}{
		"a deep queue":         {cloudVolume(64), 125},
		"throttled write-back": {cloudVolume(1), 125},
		"a small volume":       {device{32, 750, 0, 4}, 32},
		"a limit of IOPS":      {device{1000, 200, 0, 16}, 50},
		"a distant volume":     {device{250, 5000, 8 * time.Millisecond, 64}, 250},
		"a fast volume":        {device{1000, 16000, time.Millisecond, 64}, 1000},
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

func TestBurstCreditEnds(t *testing.T) {
	simulate(t, device{1000, 16000, 0, 2}, 75, func(t *testing.T, s *simulation) {
		s.start(Upload, 16)
		s.wantShare(t, 1000, 0.7)

		s.deviceMu.Lock()
		s.device.mibPerSecond = 125
		s.deviceMu.Unlock()
		s.wantShare(t, 125, 0.7)
	})
}

// Beside a broker that needs the whole disk, uploads keep a small share, until the disk is nearly full.
func TestOverloadedDisk(t *testing.T) {
	simulate(t, cloudVolume(4), 130, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		s.start(Check, 1)
		s.measure()
		rates, _ := s.measure()
		if rates[Upload] < 0.5 || rates[Upload]+rates[Check] > 2 || !s.Limits(Upload) || s.Limits(Backup) {
			t.Errorf("got %.1f MiB/s; limited: %v", rates, s.Limits(Upload))
		}

		s.SetUrgent(true)
		if rates, _ := s.measure(); rates[Upload] < 125/2 || rates[Check] < 0.5 {
			t.Errorf("got %.1f MiB/s on a nearly full disk", rates)
		}
	})
}

func TestPriorities(t *testing.T) {
	simulate(t, device{32, 750, 0, 16}, 8, func(t *testing.T, s *simulation) {
		s.start(Upload, 4)
		for _, work := range []Work{Rehydrate, Backup} {
			s.start(work, 1)
			rates, _ := s.measure()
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
			took := time.Until(s.submit(4096))
			time.Sleep(took)
			s.BrokerWaited(took)
		}
		if mean := time.Since(began) / requests; mean > slowOperation {
			t.Errorf("a request took %v", mean)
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
