//go:build nightly || raced

package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// fault is a way for a store to fail.
type fault struct {
	mode  proxy.Mode
	reads bool // evicted data is still readable
}

// faults are the phases of one outage, in order. A truncated body is resumed, so reads eventually
// succeed in that phase.
var faults = []fault{{mode: proxy.Refuse}, {mode: proxy.Hang}, {mode: proxy.SlowDown}, {mode: proxy.LostResponse}, {proxy.Truncate, true}}

// stallAfter is how long uploads fail before that is called a stall.
const stallAfter = 60 * time.Second

// outage is a broker that is written to all the time, on a store that fails. Its topic "hot" stays
// local.
type outage struct {
	*fixture.Node
	proxy *proxy.Proxy
	hot   *kafkaserver.Call
}

// hotRate is how many records are produced per second, of 1 KiB on average: each of two partitions
// gets a new segment every 4 s.
const hotRate = 500

// TestStoreOutage makes the store fail in every way while records are produced and both local and
// evicted records are read. Consumers have so short a timeout that they get errors and must retry,
// but the broker's log cleaner must not get any. Everything resumes automatically when the store
// recovers.
func TestStoreOutage(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	f := fixture.NewNode(t, store, rig.Options{
		Binary: fixture.RaceBinary, Settings: "[fetch]\ntimeout = \"3 s\"\n[retention]\ndelete_grace = \"1 s\"\n",
		Broker: map[string]string{"log.cleaner.backoff.ms": "200"},
	})
	f.MustUp()
	f.MustDo("create", "topic=hot", "partitions=2", "config.segment.bytes=1048576")
	// The timeout is much shorter than the outage.
	o := &outage{Node: f, proxy: p, hot: f.Go("produce", "topic=hot", fmt.Sprint("rate=", hotRate), "linger=100", "timeout=60000")}
	if fixture.Soak() {
		for i, fault := range faults {
			t.Run("alone: "+fault.mode.String(), func(t *testing.T) { o.in(t).unreachable(fmt.Sprint("alone", i), fault) })
		}
	}
	t.Run("away", func(t *testing.T) { o.in(t).unreachable("away", faults...) })
	t.Run("slow", func(t *testing.T) { o.in(t).slow() })
	r, err := o.hot.Stop(f.Ctx)
	f.Must(err)
	if r.Int("failed") != 0 {
		t.Errorf("the producer: %v", r)
	}
	f.Evict()
	inOrder(t, p, "hot")
	awaitExactStore(f)
	t.Run("start", func(t *testing.T) { o.in(t).start() })
	f.Must(f.DropPages())
	t.Logf("produced %v, consumed %v", r, f.MustDo("consume", "topic=hot"))
	f.CheckOnline()
}

// in is the outage for a subtest.
func (o *outage) in(t *testing.T) *outage {
	sub := *o
	sub.Node = o.Node.In(t)
	return &sub
}

// set changes the proxy's mode.
func (o *outage) set(m proxy.Mode) {
	o.T.Helper()
	o.Must(o.proxy.Set(o.Ctx, m))
}

// more lets the producer run for the given number of seconds, measured by the count of records at
// its fixed rate.
func (o *outage) more(seconds int) {
	o.T.Helper()
	o.Must(o.hot.More(o.Ctx, int64(seconds*hotRate)))
}

// cold makes a topic whose sealed segments are evicted and not in the cache.
func (o *outage) cold(topic string) {
	o.T.Helper()
	o.MustDo("create", "topic="+topic, "partitions=2", "min=1000", "max=9000", "config.segment.bytes=1048576")
	o.MustDo("produce", "topic="+topic, "records=1000", "batch=65536")
	o.Must(o.Checkpointed(o.Ctx))
	o.Tierfs("evict", "--all", "--topic", topic, o.View())
	if n := len(o.Evicted(topic)); n < 2 {
		o.T.Fatalf("%d segments of %s were evicted", n, topic)
	}
}

// unreachable runs one outage in which the faults occur in sequence, for long enough to count as a stall.
func (o *outage) unreachable(prefix string, faults ...fault) {
	topic := func(f fault) string { return prefix + "-" + strings.ReplaceAll(f.mode.String(), " ", "-") }
	compacted := prefix + "-compacted"
	for _, fault := range faults {
		o.cold(topic(fault))
	}
	o.cold(compacted)
	o.Must(o.DropPages())
	from := o.Daemon.Log().Len()
	each := 1 + int(stallAfter/time.Second)/len(faults)
	var base map[string]int
	waiting := map[string]*kafkaserver.Call{}
	for _, fault := range faults {
		o.set(fault.mode)
		if base == nil {
			o.awaitMarkers(from)
			base = countUploaded(o.Node, "hot")
			o.MustDo("alter", "topic="+compacted, "config.cleanup.policy=compact", "config.min.cleanable.dirty.ratio=0.001")
		}
		gets := o.Gets()
		waiting[topic(fault)] = o.Go("consume", "topic="+topic(fault), "stall=300000")
		o.more(each)
		o.unmoved(base, fault)
		if o.Gets() == gets {
			o.T.Errorf("%v: the store got no request for evicted data", fault.mode)
		}
		if !fault.reads {
			o.waits(waiting[topic(fault)])
		}
	}
	o.more(10) // a minute has now passed since the first failed upload
	if len(faults) == 1 && faults[0].mode == proxy.Hang {
		o.more(60) // the first upload fails after two attempts that time out after 30 s each
	}
	o.stalled(base, faults[len(faults)-1])
	sealed := sealedOf(o.Node, "hot")
	o.set(proxy.Pass)
	o.awaitRecovery(sealed, waiting, compacted)
	o.checkLog(o.Daemon.Log().Text()[from:], slices.ContainsFunc(faults, func(f fault) bool { return !f.reads }))
}

// awaitMarkers waits until each uploaded segment of the topic "hot" has its marker. A segment whose
// response was lost gets none. In that case, recorded waits until the log reports a failed upload
// after position from, which takes many seconds.
func (o *outage) awaitMarkers(from int) {
	o.T.Helper()
	o.Eventually("what was put is on record", func() (bool, error) {
		stored := map[string]int{}
		objects, err := o.Store.Objects("/hot-", ".log")
		for key := range objects {
			stored[uploadKey.FindStringSubmatch(key)[2]+"/"]++
		}
		return maps.Equal(countUploaded(o.Node, "hot"), stored) || strings.Contains(o.Daemon.Log().Text()[from:], "upload failed"), err
	})
}

// unmoved checks that local data is readable, that the broker is healthy, and that no further
// segment counts as uploaded. The exception is a PUT that succeeded but lost its response, which a
// HEAD confirms if short responses get through.
func (o *outage) unmoved(base map[string]int, f fault) {
	o.T.Helper()
	now := countUploaded(o.Node, "hot")
	for dir := range sealedOf(o.Node, "hot") {
		stored, err := o.Store.Objects("/"+dir, ".log")
		o.Must(err)
		settled := f.mode == proxy.Truncate && now[dir] == base[dir]+1 && now[dir] == len(stored)
		if now[dir] != base[dir] && !settled {
			o.T.Errorf("%v: %s had %d segments on record, and has %d; the store has %d", f.mode, dir, base[dir], now[dir], len(stored))
		}
	}
	o.MustDo("consume", "topic=hot") // compared with what was acknowledged before it began
	o.CheckOnline()
}

// waits checks that a request is still in flight.
func (o *outage) waits(c *kafkaserver.Call) {
	o.T.Helper()
	ctx, cancel := context.WithTimeout(o.Ctx, time.Millisecond)
	defer cancel()
	if r, err := c.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		o.T.Errorf("evicted data were read without a store: %v, %v", r, err)
	}
}

// stalled checks that tierfs reports the stall, and that segments were sealed during it.
func (o *outage) stalled(base map[string]int, last fault) {
	o.T.Helper()
	// The status is read before the markers, so that the markers include any upload that has ended
	// the stall.
	s, metric := o.Status(), o.Metric("tierfs_upload_stalled")
	// An upload was confirmed (see unmoved), which restarts the minute.
	for before := base; !maps.Equal(countUploaded(o.Node, "hot"), before); {
		before = countUploaded(o.Node, "hot")
		o.more(int(stallAfter/time.Second) + 15)
		o.unmoved(base, last)
		s, metric = o.Status(), o.Metric("tierfs_upload_stalled")
	}
	if !s.UploadStalled || s.UploadLag == 0 || metric != 1 {
		o.T.Errorf("uploads are not stalled: %+v", s)
	}
	// Reachable reflects only the last request, and short requests succeed while bodies are
	// truncated.
	o.Eventually("the store is said to be unreachable", func() (bool, error) { return !o.Status().Store.Reachable, nil })
	for dir, n := range sealedOf(o.Node, "hot") {
		if n < base[dir]+8 {
			o.T.Errorf("%s has %d sealed segments after the outage, %d before it", dir, n, base[dir])
		}
	}
}

// awaitRecovery waits until everything has resumed automatically.
func (o *outage) awaitRecovery(sealed map[string]int, waiting map[string]*kafkaserver.Call, compacted string) {
	o.T.Helper()
	for topic, c := range waiting {
		if r, err := c.Wait(o.Ctx); err != nil || r.Int("records") != 1000 {
			o.T.Errorf("%s: %v, %v", topic, r, err)
		}
	}
	o.Eventually("uploads catch up", func() (bool, error) { return reaches(countUploaded(o.Node, "hot"), sealed), nil })
	if compacted != "" {
		o.Eventually("the evicted segments are compacted", func() (bool, error) { return len(o.Evicted(compacted)) == 0, nil })
		o.MustDo("consume", "topic="+compacted)
	}
	if s := o.Status(); s.UploadStalled || !s.Store.Reachable || o.Metric("tierfs_upload_stalled") != 0 {
		o.T.Errorf("uploads are still stalled: %+v", s)
	}
	o.CheckOnline()
}

// checkLog checks that the log reports the outage without being flooded. reads is set if cold reads
// have also failed.
func (o *outage) checkLog(log string, reads bool) {
	o.T.Helper()
	o.T.Logf("tierfs said:\n%s", log)
	if n := strings.Count(log, "\n"); n > 25 {
		o.T.Errorf("tierfs said %d lines", n)
	}
	want := []string{"upload failed", "uploads have recovered"}
	if reads {
		want = append(want, "request failed", "reads of evicted data have recovered")
	}
	for _, want := range want {
		if !strings.Contains(log, want) {
			o.T.Errorf("tierfs did not say %q", want)
		}
	}
}

// slow checks that everything continues with a slow store.
func (o *outage) slow() {
	o.cold("slow")
	o.Must(o.DropPages())
	o.set(proxy.Slow)
	base := countUploaded(o.Node, "hot")
	consumer := o.Go("consume", "topic=slow", "stall=300000")
	o.more(10)
	o.MustDo("consume", "topic=hot")
	o.Eventually("uploads get on", func() (bool, error) {
		now := countUploaded(o.Node, "hot")
		for dir, n := range now {
			if n > base[dir] {
				return true, nil
			}
		}
		return false, nil
	})
	o.CheckOnline()
	o.set(proxy.Pass)
	o.awaitRecovery(sealedOf(o.Node, "hot"), map[string]*kafkaserver.Call{"slow": consumer}, "")
}

// start mounts and starts the broker while the store refuses connections. The broker finds all its
// segments without a cold read, and keeps working.
func (o *outage) start() {
	o.Must(o.Broker.Stop())
	o.Must(o.DropPages())
	o.set(proxy.Refuse)
	evicted, logs := o.Remote(), o.Segments()
	o.Must(o.Daemon.Stop())
	o.Must(o.Daemon.Start(o.Ctx))
	o.Must(o.Broker.Start(o.Ctx))
	if misses := o.Metric("tierfs_cache_misses_total"); misses != 0 || len(evicted) < 50 {
		o.T.Errorf("the broker caused %v requests for bytes of %d evicted segments", misses, len(evicted))
	}
	fixture.Unchanged(o.T, evicted, fixture.Restrict(o.Remote(), evicted))
	fixture.Unchanged(o.T, fixture.Restrict(logs, evicted), fixture.Restrict(o.Segments(), evicted))
	if r := o.MustDo("produce", "topic=hot", "records=2000"); r.Int("acked") != 2000 {
		o.T.Errorf("produced %v", r)
	}
	o.CheckOnline()
	o.set(proxy.Pass)
	o.Eventually("the volume is claimed", func() (bool, error) { return o.Status().Owner, nil })
}
