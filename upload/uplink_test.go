package upload

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
	"github.com/tierfs/tierfs/upload/loop"
)

// blank is a body whose content does not matter. Its reads share a disk if that is not nil.
type blank struct{ disk chan struct{} }

func (b blank) ReadAt(p []byte, _ int64) (int, error) {
	if b.disk != nil {
		b.disk <- struct{}{}
		time.Sleep(timeFor(int64(len(p)), 8<<20))
		<-b.disk
	}
	return len(p), nil
}

// runUplink returns an uplink that adapts until the test ends.
func runUplink(t *testing.T) *uplink {
	l := newUplink(loop.NewWakeup())
	var running sync.WaitGroup
	running.Go(func() { l.run(t.Context()) })
	t.Cleanup(running.Wait)
	return l
}

// sendAll sends segments, up to 16 at a time, and returns how long that took. l may be nil.
func sendAll(t *testing.T, l *uplink, n *network, source blank, segments int, size int64) time.Duration {
	began := time.Now()
	running := make(chan struct{}, 16)
	var all sync.WaitGroup
	for range segments {
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			body := objstore.Body{R: source, Size: size}
			if l != nil {
				s, err := l.join(context.Background(), body)
				if err != nil {
					t.Error(err)
					return
				}
				defer s.leave()
				body.R = s
			}
			if err := n.send(context.Background(), body.R, size); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

func TestUplinkFollowsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		n := &network{perRequest: 2 << 20, total: 2 << 20}
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { sendAll(t, l, n, blank{}, 16, 1<<30) })

		for _, step := range []struct {
			total       int64
			minutes     time.Duration
			least, most int // a probe may be running
			want        status.Limit
		}{{2 << 20, 1, 1, 2, status.LimitLink}, {flow.Unlimited, 2, 16, 16, status.NoLimit}, {2 << 20, 5, 1, 2, status.LimitLink}} {
			n.mu.Lock()
			n.total = step.total
			n.mu.Unlock()
			time.Sleep(step.minutes * time.Minute)

			got, _ := l.counts()
			_, limit := l.state()
			if got < step.least || got > step.most || limit != step.want {
				t.Errorf("at %d bytes/s, %d segments are sent, and the limit is %q", step.total, got, limit)
			}
		}
	})
}

func TestSlowDiskIsNotTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { sendAll(t, l, &network{total: flow.Unlimited}, blank{make(chan struct{}, 1)}, 16, 16<<20) })

		time.Sleep(10 * time.Second)
		if _, got := l.state(); got != status.LimitDiskOrCPU {
			t.Errorf("the limit is %q", got)
		}
	})
}

// A read that has not returned yet is time spent on the disk, too.
func TestStalledDiskIsNotTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		disk := make(chan struct{}, 1)
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { sendAll(t, l, &network{total: flow.Unlimited}, blank{disk}, 64, 16<<20) })

		time.Sleep(10 * time.Second)
		disk <- struct{}{}
		defer func() { <-disk }()
		for second := range 120 {
			time.Sleep(time.Second)
			if _, got := l.state(); got == status.LimitLink {
				t.Fatalf("after %d s, the limit is the link", second)
			}
		}
	})
}

// A request that hangs in the only slot does not hold the others up until it fails.
func TestHungSenderIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		n := &network{total: 2 << 20}
		alone := sendAll(t, l, n, blank{}, 8, 16<<20)

		hung, err := l.join(t.Context(), objstore.Body{R: blank{}, Size: 16 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer time.AfterFunc(time.Hour, hung.leave).Stop()
		if took := sendAll(t, l, n, blank{}, 8, 16<<20); took > alone+4*maxSampleTime {
			t.Errorf("%v instead of %v", took, alone)
		}
	})
}

// mustJoin adds a sender of 1 GiB.
func mustJoin(ctx context.Context, t *testing.T, l *uplink) *sender {
	s, err := l.join(ctx, objstore.Body{R: blank{}, Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// twoSenders returns two senders that have begun, and of which the older one has the only slot.
func twoSenders(youngerCtx context.Context, t *testing.T) (older, younger *sender) {
	l := newUplink(loop.NewWakeup())
	l.setSlots(2, status.NoLimit)
	older, younger = mustJoin(t.Context(), t, l), mustJoin(youngerCtx, t, l)
	l.setSlots(1, status.LimitLink)
	return older, younger
}

func TestUrgentSendersRankFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		urgency := objstore.NewUrgency(objstore.Ordinary)
		older, younger := twoSenders(objstore.WithUrgency(t.Context(), urgency), t)

		urgency.Raise(objstore.DiskPressure)
		if older.maySend() || !younger.maySend() {
			t.Error("the urgent sender has not got the slot")
		}

		older.ctx = younger.ctx
		if !older.maySend() || younger.maySend() {
			t.Error("the older one of two urgent senders has not got the slot")
		}
	})
}

// The retry of the older request may queue at objstore.Limiter until the younger one has ended.
func TestIdleSenderLendsItsSlot(t *testing.T) {
	for _, readBefore := range []int{0, 4 << 20} {
		synctest.Test(t, func(t *testing.T) {
			older, younger := twoSenders(t.Context(), t)
			if readBefore > 0 {
				_, _ = older.ReadAt(make([]byte, readBefore), 0) // blank never fails
			}

			time.Sleep(keepAliveInterval + time.Second)
			if !younger.maySend() {
				t.Errorf("after %d bytes, the idle sender keeps the slot", readBefore)
			}

			_, _ = older.ReadAt(make([]byte, 1), 0)
			if younger.maySend() {
				t.Errorf("after %d bytes, the retry does not get the slot back", readBefore)
			}
		})
	}
}

// At 16 KiB/s, a socket accepts a burst only every 16 s.
func TestBurstsKeepTheSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, younger := twoSenders(t.Context(), t)
		burst := make([]byte, 256<<10)
		for i := range 40 {
			_, _ = older.ReadAt(burst, int64(i*len(burst))) // blank never fails
			if i >= 2 {                                     // the socket is full
				time.Sleep(16 * time.Second)
			}
			if younger.maySend() {
				t.Fatalf("the slot was lost after burst %d", i)
			}
		}
	})
}

func TestRetryAfterTheLastByteNeedsASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, younger := twoSenders(t.Context(), t)
		_, _ = older.ReadAt(make([]byte, 1), older.size-1) // blank never fails
		if !younger.maySend() {
			t.Error("the link is idle until the response")
		}

		_, _ = older.ReadAt(make([]byte, 1), 0)
		if older.maySend() == younger.maySend() {
			t.Error("the retry does not count")
		}
	})
}

// A request can take seconds to connect and to hash its body. That is no sign of a full link.
func TestProbeWaitsForNewSenders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		n := &network{total: flow.Unlimited, perRequest: 8 << 20, setup: 2 * time.Second}
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { sendAll(t, l, n, blank{}, 16, 256<<20) })

		for range 200 {
			time.Sleep(100 * time.Millisecond)
			if _, limit := l.state(); limit != status.NoLimit {
				t.Fatalf("the limit is %q", limit)
			}
		}
		if got, _ := l.counts(); got != 16 {
			t.Errorf("%d segments are sent", got)
		}
	})
}

// After a probe that has gained some slots, the next one follows soon.
func TestGainResetsTheProbeInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := runUplink(t)
		n := &network{perRequest: 2 << 20, total: 2 << 20}
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { sendAll(t, l, n, blank{}, 16, 1<<30) })
		setTotal := func(total int64) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.total = total
		}

		time.Sleep(3 * maxProbeInterval)
		setTotal(4 << 20)
		for _, want := range []int{4, 2} { // the probe goes one step too far, and back
			for slots, _ := l.state(); slots != want; slots, _ = l.state() { // testrules: this is the bubble's clock, and fewer slots fire no signal
				time.Sleep(sampleTick)
			}
		}

		setTotal(flow.Unlimited)
		time.Sleep(maxProbeInterval / 2)
		if got, _ := l.counts(); got != 16 {
			t.Errorf("%d segments are sent", got)
		}
	})
}
