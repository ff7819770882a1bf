package upload

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/base/flow"
	"github.com/tierfs/tierfs/objstore"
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
	l := newUplink(newWakeup())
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
			want        flow.Limit
		}{{2 << 20, 1, 1, 2, flow.Link}, {Unlimited, 2, 16, 16, flow.None}, {2 << 20, 5, 1, 2, flow.Link}} {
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
		sending.Go(func() { sendAll(t, l, &network{total: Unlimited}, blank{make(chan struct{}, 1)}, 16, 16<<20) })

		time.Sleep(10 * time.Second)
		if _, got := l.state(); got != flow.DiskOrCPU {
			t.Errorf("the limit is %q", got)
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
