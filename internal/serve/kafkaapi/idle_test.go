package kafkaapi

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

func TestServerWithoutClients(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, pollInterval, 25 * time.Second, time.Minute} {
		inBubble(t, func(t *testing.T, w *world) {
			w.follow.Interval = interval
			l := w.replica.Log("t-0").Tail(0, 10)
			w.store()
			for id := range tail.PackID(3000) {
				w.Object(tail.Location{Dir: catalogtest.Prefix + "/a"}.PackKey(id), []byte("pack"), nil)
			}
			first := w.start()

			// Each kind of request is once the first after an idle time.
			end := uint64(10)
			for _, wantFresh := range []func(*client){
				func(c *client) { c.wantOffset(latestOffset, int64(end)) },
				func(c *client) {
					if got := c.fetch(int64(end) - 1).HighWatermark; got != int64(end) {
						t.Errorf("the first fetch ends at %d, want %d", got, end)
					}
				},
			} {
				for range 3 {
					before := w.meter.Requests.Load()
					time.Sleep(time.Minute)
					synctest.Wait()
					if n := w.meter.Requests.Load() - before; n > 3 {
						t.Fatalf("%d requests in a minute, with polls every %v", n, interval)
					}
				}

				l.Tail(end, end+10)
				end += 10
				w.store()
				wantFresh(first.another())
				time.Sleep(time.Minute + 2*interval)
				synctest.Wait()
			}
		})
	}
}

// An alert on the age of the last poll must work without clients.
func TestIdleServerNoticesAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		b := must(w.open())
		for _, failure := range []error{nil, objstore.ErrTransient, nil} {
			w.SetHook(func(context.Context, string, string) error { return failure })
			time.Sleep(5 * time.Minute)
			if age := time.Since(b.Polled()); (age > 30*time.Second) != (failure != nil) {
				t.Errorf("the last poll is %v old, and the store returns %v", age, failure)
			}
		}
	})
}

func TestPollsDoNotRereadFinalManifests(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 10)
		w.store()
		for i := range 100 {
			w.replica.FinalManifest(fmt.Sprint("gone-", i), marker.NewIncarnation(), true)
		}
		c := w.start()

		before := w.meter.Requests.Load()
		l.Tail(10, 20)
		w.publish()
		c.wantOffset(latestOffset, 20)
		if n := w.meter.Requests.Load() - before; n > 30 {
			t.Errorf("a new piece has caused %d requests", n)
		}
	})
}

func TestTopicsDoNotWaitDuringAKnownOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		b := must(w.open())
		w.SetHook(func(context.Context, string, string) error {
			time.Sleep(5 * time.Second)
			return objstore.ErrTransient
		})
		time.Sleep(2 * time.Minute) // two probes fail

		began := time.Now()
		if b.Topics(t.Context()).Named("t") == nil || time.Since(began) > 0 {
			t.Errorf("the topic is missing, or the client has waited for %v", time.Since(began))
		}

		// The outage ends while the server is idle again.
		time.Sleep(5 * time.Minute)
		w.SetHook(nil)
		time.Sleep(time.Minute)
		w.replica.Topic = otherTopicID
		w.replica.Log("u-0").Tail(0, 10)
		w.store()
		if b.Topics(t.Context()).Named("u") == nil {
			t.Error("the first client after the outage has outdated topics")
		}
	})
}

func TestFirstClientAfterOneFailedProbe(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		b := must(w.open())
		time.Sleep(time.Hour)
		w.replica.Topic = otherTopicID
		w.replica.Log("u-0").Tail(0, 10)
		w.store()

		failed := make(chan struct{})
		w.SetHook(func(context.Context, string, string) error {
			close(failed)
			return objstore.ErrTransient
		})
		<-failed
		synctest.Wait()
		w.SetHook(nil)

		if b.Topics(t.Context()).Named("u") == nil {
			t.Error("the first client has outdated topics")
		}
	})
}
