package volume

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
)

// A mount recovers from a crash during a shared upload, an adoption or a deletion. Every segment is
// intact, and exactly those references remain that are in the volume's markers.
func TestCrashShared(t *testing.T) {
	changed := or(func(w *world) outcome { return outcome{first(w): changedLog(w)} })
	gone := or(func(w *world) outcome { return outcome{first(w): nil} })
	for _, op := range []operation{
		{"upload", local, uploadFirst, whole},
		{"unlink remote", remoteOnly, unlink, gone},
		{"renew", remoteOnly, renew, whole},
		{"renew damaged", overwritten, renew, func(w *world) []outcome { return []outcome{{first(w): changedLog(w)}} }},
		{"withdraw", tieringEnded, decommission, whole},
		{"retire", truncatedByBroker, (*world).collectDue, changed},
	} {
		t.Run(op.name, func(t *testing.T) {
			crashEverywhere(t, op, func(t *testing.T) *world {
				w := replicas(t, 1, 3)[0]
				w.claimsExpire = true
				w.reopen()
				t.Cleanup(func() {
					if objects, references := len(w.logObjects()), refs(w.store); objects != references {
						t.Errorf("%d objects, %d refs", objects, references)
					}
				})
				return w
			})
		})
	}
}

// A crash during an adoption neither leaks the object nor deletes it while another volume needs it.
func TestCrashAdoption(t *testing.T) { bubble(t, testCrashAdoption) }

func testCrashAdoption(t *testing.T) {
	var steps []string
	for i := -1; i < len(steps); i++ {
		all := replicas(t, 2, 2)
		all[0].do(all[0].upload("t-0", 0))
		w, want := all[1], 1
		if i < 0 {
			w.step = func(s string) { steps = append(steps, s) }
			w.do(w.upload("t-0", 0))
			continue
		}
		w.crashAt(i, func() { _ = w.upload("t-0", 0) })
		w.reopen()
		w.collectAll()
		if w.segment("t-0", 0).State == Uploaded {
			want++
		}
		if n := refs(w.store); n != want {
			t.Errorf("after %s: %d refs, want %d: %v", steps[i], n, want, w.store.Keys())
		}
		for _, w := range all {
			w.collectAll()
			if w.segment("t-0", 0).State == Local {
				w.do(w.upload("t-0", 0))
			}
			w.do(w.evict("t-0", 0))
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
		}
	}
}

// advanceTime advances the time, and lets the volume delete the objects that become due.
func (w *world) advanceTime(d time.Duration) {
	w.t.Helper()
	for end := time.Now().Add(d); ; {
		due, next := w.v.Deletions.Due(time.Now(), 100)
		switch {
		case len(due) > 0:
			_, err := w.v.Collector.Collect(w.t.Context(), due)
			w.do(err)
		case next.IsZero() || next.After(end):
			time.Sleep(time.Until(end))
			return
		default:
			time.Sleep(time.Until(next))
		}
	}
}

// A volume that dies between an upload and its marker leaves an object that it references. If it
// uploads the segment again within the grace period, it adopts that object. Otherwise there are two
// objects for a while. The volume deletes the first one share.DefaultWait after the grace period, a
// wait that restarts at each mount, and deletes the deletion notices after the same wait again.
func TestKilledBehindUpload(t *testing.T) {
	for when, gracePeriod := range map[string]time.Duration{"within the grace": time.Hour, "after the grace": time.Second} {
		runInBubble(t, when, func(t *testing.T) {
			w := replicas(t, 1, 2)[0]
			w.gracePeriod, w.tune = gracePeriod, func(o *Options) { o.Share.Wait = share.DefaultWait }
			w.reopen()
			want := func(objects, tombstones int, marked bool) {
				t.Helper()
				marks := slices.ContainsFunc(w.store.Keys(), func(key string) bool { return strings.HasSuffix(key, ".doomed") })
				if n := len(w.logObjects()); n != objects || len(w.v.Deletions.Pending()) != tombstones || marks != marked {
					t.Errorf("%d objects, want %d; %d tombstones, want %d; marks of deletion: %v", n, objects, len(w.v.Deletions.Pending()), tombstones, marks)
				}
			}
			w.crashIn("upload:record", func() { _ = w.upload("t-0", 0) })
			w.reopen()
			w.advanceTime(time.Minute)
			w.do(w.upload("t-0", 0))
			if gracePeriod > time.Minute {
				want(1, 1, false)
				w.advanceTime(gracePeriod)
			} else {
				want(2, 1, true)
				w.reopen()
				w.advanceTime(share.DefaultWait)
				want(2, 1, true)
				w.advanceTime(time.Minute)
				want(1, 1, true)
				w.advanceTime(share.DefaultWait)
			}
			want(1, 0, false)
			if n := refs(w.store); n != 1 {
				t.Errorf("%d refs", n)
			}
			w.do(w.evict("t-0", 0))
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
		})
	}
}
