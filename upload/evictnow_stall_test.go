//go:build system

package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// evictAll is EvictNow with a limit on the fake clock. It also returns the reasons of the notices.
func (w *world) evictAll(topics func(string) bool) (r evict.Result, notices string, err error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Minute)
	defer cancel()
	r, err = w.b.Evictor.EvictNow(ctx, topics, true, func(s evict.Step) {
		if s.Action == "wait" {
			notices += short3(s.Segment) + ": " + s.Why + "\n"
		}
	})
	return r, notices, err
}

// wantStalled checks the error of a command that has given up.
func (w *world) wantStalled(err error, words ...string) {
	w.t.Helper()
	if !errors.Is(err, evict.ErrStalled) {
		w.t.Fatalf("the command ended with %v", err)
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			w.t.Errorf("%q is not in the error: %v", word, err)
		}
	}
}

func isSegmentOf(partition, key string) bool {
	return strings.Contains(key, "/"+partition+"/") && strings.HasSuffix(key, ".log")
}

// losingStore acknowledges the uploads of the partition a-0, and then deletes them.
type losingStore struct{ objstore.Store }

func (s losingStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	info, err := s.Store.Head(ctx, key) // the verification of the upload
	if err == nil && isSegmentOf("a-0", key) {
		err = s.Delete(ctx, key)
	}
	return info, err
}

// EvictNow finishes the other partitions and fails if the store loses every upload of one, whether
// it finds the loss itself or the evictor does.
func TestEvictNowStoreLosesUploads(t *testing.T) {
	for name, rule := range map[string]evict.Rule{"not due": keepAll().For(""), "due": {Tiered: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 2)
				w.fill("b-0", 2)
				w.checkpoint(everything)
				w.opt.Store, w.opt.Retention.For = bucket.Plain(losingStore{w.store}), fixed(rule)
				w.open()
				r, _, err := w.evictAll(nil)
				w.wantStalled(err, "a-0/00000000000000000000.log", "does not have the object")
				w.want("b-0", "rrl")
				if r.Stayed[status.ReasonLost].Segments != 1 {
					t.Errorf("%+v", r)
				}
			})
		})
	}
}

// EvictNow says what it waits for, and ends long before the deadline of an upload that hangs.
func TestEvictNowUploadHangs(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.fill("b-0", 2)
		w.checkpoint(everything)
		w.opt.SegmentTimeout = time.Hour
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "put" && isSegmentOf("a-0", key) {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		w.open()
		_, notices, err := w.evictAll(nil)
		w.wantStalled(err, "a-0/00000000000000000000.log", string(status.ReasonHangs))
		w.want("b-0", "rrl")
		if !strings.Contains(notices, "a-0/0: "+string(status.ReasonHangs)) {
			t.Errorf("the notices are %q", notices)
		}
	})
}

// During an outage partitions are tried one at a time. EvictNow does not wait for each of them.
func TestEvictNowOutageOfManyPartitions(t *testing.T) {
	bubble(t, func(w *world) {
		for i := range 40 {
			w.fill(fmt.Sprint("a-", i), 1)
		}
		w.store.SetAfter(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "/a-") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		began := time.Now()
		_, _, err := w.evictAll(nil)
		w.wantStalled(err, status.ReasonFailing)
		if d := time.Since(began); d > evict.StallTimeout+evict.NoticeInterval {
			t.Errorf("it took %v", d)
		}
	})
}

// tricklingStore takes ten minutes to send or receive a segment.
type tricklingStore struct{ objstore.Store }

const trickles = 60

func trickle() { time.Sleep(10 * time.Minute / trickles) }

func (s tricklingStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	for i := int64(0); i < trickles && strings.HasSuffix(key, ".log"); i++ {
		if _, err := body.R.ReadAt(make([]byte, 1), i); err != nil {
			return objstore.PutResult{}, err
		}
		trickle()
	}
	return s.Store.Put(ctx, key, body, opts)
}

func (s tricklingStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.GetRange(ctx, key, off, n)
	if err != nil || !strings.HasSuffix(key, ".log") {
		return r, err
	}
	return tricklingBody{r}, nil
}

type tricklingBody struct{ io.ReadCloser }

func (b tricklingBody) Read(p []byte) (int, error) {
	trickle()
	return b.ReadCloser.Read(p[:min(len(p), int(segmentSize)/trickles)])
}

// EvictNow waits for a slow upload, for its read-back, and behind the slow upload of another topic.
func TestEvictNowSlowUpload(t *testing.T) {
	for name, c := range map[string]struct{ readBack, queued bool }{"read back": {readBack: true}, "queued": {queued: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 1)
				if c.queued {
					w.fill("b-0", 1)
				}
				w.checkpoint(everything)
				w.opt.Store, w.opt.VerifyAlways = bucket.Plain(tricklingStore{w.store}), c.readBack
				w.opt.SegmentTimeout, w.opt.Concurrency = time.Hour, 1
				w.open()
				w.after(time.Second)
				r, notices, err := w.evictAll(nil)
				if err != nil || notices != "" || len(r.Stayed) != 1 {
					t.Errorf("%+v, %v, notices %q", r, err, notices)
				}
				w.want("a-0", "rl")
			})
		})
	}
}

// A shared object has vanished while another volume's claim is still valid. EvictNow says so, and
// uploads the segment when the claim expires.
func TestEvictNowVanishedUnderClaim(t *testing.T) {
	bubble(t, func(w *world) {
		all := peers(w, 2, func(w *world) {
			w.fill("a-0", 1)
			w.checkpoint(everything)
		})
		for _, p := range all {
			p.open()
			defer p.close()
			w.after(time.Second)
		}
		_, _, err := all[0].evictAll(nil)
		w.do(err)
		w.after(time.Minute)
		all[1].want("a-0", "ul")
		w.do(w.store.Delete(w.t.Context(), w.shared(".log")...))
		began := time.Now()
		_, notices, err := all[1].evictAll(nil)
		w.do(err)
		all[1].want("a-0", "rl")
		if !strings.Contains(notices, status.ReasonElsewhere) || time.Since(began) > share.DefaultClaimTTL {
			t.Errorf("after %v, the notices are %q", time.Since(began), notices)
		}
	})
}

// EvictNow ends if a reload turns tiering off while it waits.
func TestEvictNowTieringTurnedOff(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		change := w.changingRule(keepAll().For(""))
		w.blockPuts()
		w.open()
		time.AfterFunc(5*time.Second, func() { change(evict.Rule{}) })
		if r, _, err := w.evictAll(nil); err != nil || r.Stayed[status.ReasonOff].Segments != 2 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// brokenStore serves the first bytes of a segment, and answers requests for the rest with fail.
type brokenStore struct {
	objstore.Store
	fail func(context.Context) error
}

func (s brokenStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if !strings.HasSuffix(key, ".log") {
		return s.Store.GetRange(ctx, key, off, n)
	}
	if off > 0 {
		return nil, s.fail(ctx)
	}
	return io.NopCloser(io.MultiReader(strings.NewReader("start"), failingReader{})), nil
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, objstore.ErrTransient }

// Rehydrate ends if a download hangs or always fails at the same offset, but not if it is slow.
func TestRehydrateWithoutProgress(t *testing.T) {
	fails := func(context.Context) error { return objstore.ErrTransient }
	hangs := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for name, c := range map[string]struct {
		store func(objstore.Store) objstore.Store
		want  error
	}{
		"fails": {func(s objstore.Store) objstore.Store { return brokenStore{s, fails} }, objstore.ErrTransient},
		"hangs": {func(s objstore.Store) objstore.Store { return brokenStore{s, hangs} }, context.DeadlineExceeded},
		"slow":  {func(s objstore.Store) objstore.Store { return tricklingStore{s} }, nil},
		"hangs as long as a large segment may": {func(s objstore.Store) objstore.Store {
			return brokenStore{s, func(ctx context.Context) error {
				time.Sleep(2 * evict.DownloadStallTimeout)
				return ctx.Err()
			}}
		}, evict.ErrStalled},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 1)
				w.checkpoint(everything)
				w.tier.Store = bucket.Plain(c.store(w.store))
				w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Total: 1 << 30}, nil }
				w.open()
				_, _, err := w.evictAll(nil)
				w.do(err)
				ctx, cancel := context.WithTimeout(w.t.Context(), time.Hour)
				defer cancel()
				if _, err := w.b.Evictor.Rehydrate(ctx, evict.RehydrateOptions{}); !errors.Is(err, c.want) || ctx.Err() != nil {
					t.Errorf("it ended with %v", err)
				}
			})
		})
	}
}

// A volume that shares objects lists them before it sends anything. EvictNow reports that wait too.
func TestEvictNowLookupHangs(t *testing.T) {
	bubble(t, func(w *world) {
		peers(w, 1, func(w *world) { w.fill("a-0", 1) })
		w.checkpoint(everything)
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "list" && strings.Contains(key, "/a-0/") {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		w.open()
		if _, notices, _ := w.evictAll(nil); !strings.Contains(notices, "a-0/0: "+string(status.ReasonHangs)) {
			t.Errorf("the notices are %q", notices)
		}
	})
}
