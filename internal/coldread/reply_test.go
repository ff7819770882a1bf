package coldread

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// TestReply checks the table in reply.go, for the first failure of a thread.
func TestReply(t *testing.T) {
	const scheduler, cleaner = "kafka-scheduler", "kafka-log-clean"
	hidden := call{kind: hiddenCall}
	for name, tc := range map[string]struct {
		version          version
		thread           string // "" for one in another PID namespace
		call             call
		direct, buffered Reply
	}{
		"another namespace":         {since45, "", call{}, Wait, Wait},
		"no privilege":              {before45, servingName, hidden, Wait, Wait},
		"the cleaner":               {before45, cleaner, pread(1 << 20), Wait, Wait},
		"the scheduler":             {since45, scheduler, pread(tlsRead), Again, Wait},
		"a plaintext send":          {since45, servingName, sendfile(1), Fail, Fail},
		"an old TLS send":           {before45, servingName, pread(tlsRead), Abort, Abort},
		"its end":                   {before45, servingName, pread(100), Abort, Abort},
		"the same size as a header": {before45, servingName, pread(61), Abort, Abort},
		"an old running thread":     {before45, servingName, call{}, Abort, Abort},
		"a TLS send":                {since45, servingName, pread(tlsRead), Again, Wait},
		"its end, or a lookup":      {since45, servingName, pread(61), Again, Wait},
		"a running thread":          {since45, servingName, call{}, Again, Wait},
		"an unknown version":        {unknownVersion, servingName, pread(61), Wait, Wait},
		"its plaintext send":        {unknownVersion, servingName, sendfile(1), Wait, Wait},
		"another old thread":        {before45, "executor-Fetch", pread(61), Fail, Fail},
		"a renamed thread":          {since45, "network-0", pread(tlsRead), Again, Wait},
		"another program":           {unknownVersion, "dd", pread(tlsRead), Fail, Fail},
	} {
		for buffered, want := range map[bool]Reply{false: tc.direct, true: tc.buffered} {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t, tc.version)
				k.buffered = buffered
				var tid uint32
				if tc.thread != "" {
					tid = newThread(t, tc.thread)
				}
				k.set(tid, tc.call)

				// The error need not come from the policy.
				if got := k.Reply(k.context(tid, 0, 0), errors.New("the segment is quarantined")); got != want {
					t.Errorf("%s, buffered %v: reply %d, want %d", name, buffered, got, want)
				}
			})
		}
	}
}

// A starting broker waits for a lost object, on a thread of any name. Another program does not.
func TestStartupWaitsForALostObject(t *testing.T) {
	k := newFakeKafka(t, since45)
	tid := newThread(t, "pool-1-thread-1")
	k.Opened(tid, Opening{Segment: new(Segment)})
	if got := k.Reply(k.context(tid, 0, 0), objstore.ErrNotFound); got != Wait {
		t.Errorf("the startup gets reply %d", got)
	}
	for _, tid := range []uint32{Caller(otherProgram(t)), 0} {
		if got := k.Reply(WithCaller(t.Context(), tid), objstore.ErrNotFound); got != Fail {
			t.Errorf("thread %d of another program gets reply %d", tid, got)
		}
	}
}

// Under Kafka 4.5, a read of a header's size fails only if its thread repeats it without an fstat(2).
func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		k.cache.fetch = failing(objstore.ErrNotFound)
		for range 3 {
			if got := k.attempt(k.handler, pread(shortHeader), 0, shortHeader); got != Again || !k.Probes(segmentNode) {
				t.Fatalf("a lookup gets reply %d, and probes: %v", got, k.Probes(segmentNode))
			}
			k.Stated(k.network, segmentNode)
			if got := k.attempt(k.handler, pread(shortHeader), 0, shortHeader); got != Fail || k.Probes(segmentNode) {
				t.Fatalf("its repetition gets reply %d, and probes: %v", got, k.Probes(segmentNode))
			}
			if got := k.attempt(k.handler, pread(shortHeader), 0, shortHeader); got != Fail {
				t.Fatalf("the thread's next lookup gets reply %d", got)
			}
			time.Sleep(proofTTL)
		}

		// The daemon has not seen the send before its last read, as after a takeover.
		if got, _ := k.send(pread(shortHeader), 1<<20, shortHeader, time.Second); got != Again || k.Probes(segmentNode) {
			t.Errorf("the end of a TLS send gets reply %d, and probes: %v", got, k.Probes(segmentNode))
		}
	})
}

// A probe ends if the repeated read gets its data. A later stat by the handler is then no send.
func TestProbeEndsWithData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		k.cache.fetch = failing(objstore.ErrNotFound)
		k.attempt(k.handler, pread(shortHeader), 0, shortHeader)
		k.cache.warm = true
		k.attempt(k.handler, pread(shortHeader), 0, shortHeader)

		k.Stated(k.handler, segmentNode)
		if k.Probes(segmentNode) || k.threads.roleOf(k.handler) != requestHandler {
			t.Errorf("probes: %v, role %d", k.Probes(segmentNode), k.threads.roleOf(k.handler))
		}
	})
}

// The last read of a TLS send is a send, even if it has a header's size and its thread is unknown.
func TestEndOfATLSSend(t *testing.T) {
	for v, want := range map[version]Reply{before45: Abort, since45: Again} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, v)
			k.cache.warm = true
			k.attempt(k.network, pread(tlsRead), 0, tlsRead)
			k.cache.warm = false

			began := time.Now()
			if got := k.attempt(k.network, pread(61), tlsRead, 61); got != want || time.Since(began) > firstBudget {
				t.Errorf("version %d: reply %d after %v", v, got, time.Since(began))
			}
		})
	}
}

// Before 4.5, a lookup needs no abort once its thread has been seen waiting for a request.
func TestOldLookupFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, before45)
		k.cache.fetch = failing(objstore.ErrNotFound)
		for tid, want := range map[uint32]Reply{k.handler: Fail, k.network: Abort} {
			if got := k.attempt(tid, pread(61), 0, 61); got != want {
				t.Errorf("reply %d, want %d", got, want)
			}
		}
	})
}

// The repetition after a probe does not wait for the timeout again.
func TestProbedLookupWaitsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		began := time.Now()
		first, second := k.attempt(k.handler, pread(61), 0, 61), k.attempt(k.handler, pread(61), 0, 61)
		if first != Again || second != Fail || time.Since(began) != k.timeout() {
			t.Errorf("the replies %d and %d after %v", first, second, time.Since(began))
		}
	})
}

// Retention, which holds a log's lock, gets an error in the end. Checks of failed sends never do.
func TestScheduler(t *testing.T) {
	for name, tc := range map[string]struct {
		size  int
		pause time.Duration
		want  Reply
	}{
		"retention":                   {shortHeader, 0, Fail},
		"checks":                      {tlsRead, 0, Again},
		"checks with a header's size": {shortHeader, retryWithin, Again},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, since45)
			k.beginOutage()
			tid := newThread(t, "kafka-scheduler")
			got := Again
			for i := 0; i < 3*maxChecks && got == Again; i++ {
				time.Sleep(tc.pause)
				got = k.attempt(tid, pread(tc.size), 0, tc.size)
			}
			if got != tc.want {
				t.Errorf("%s: reply %d", name, got)
			}
		})
	}
}
