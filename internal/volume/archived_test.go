package volume

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// A segment whose object is archived stays local, later segments may be evicted, and the request is
// not repeated immediately.
func TestArchivedObject(t *testing.T) { bubble(t, testArchivedObject) }

func testArchivedObject(t *testing.T) {
	w := newWorld(t, 4)
	logged := &bytes.Buffer{}
	w.tune = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(logged, nil)) }
	w.reopen()
	for _, start := range w.starts[:3] {
		w.do(w.upload("t-0", start))
	}
	for _, key := range w.logObjects()[:2] {
		w.store.Archive(key, true)
	}
	puts, heads := w.store.Count("put"), w.store.Count("head")
	for range 2 {
		for _, start := range w.starts[:2] {
			w.wantRefused(w.evict("t-0", start), status.ReasonArchived)
			w.wantState("t-0", start, Uploaded)
		}
	}
	if n := w.store.Count("head") - heads; n != 2 || w.store.Count("put") != puts {
		t.Errorf("%d HEADs, %d PUTs", n, w.store.Count("put")-puts)
	}
	if n := strings.Count(logged.String(), "archive storage class"); n != 1 {
		t.Errorf("%d lines: %s", n, logged)
	}
	if may := w.partition("t-0").NotRemote(); len(may) != 2 || may[0].Start != w.starts[2] {
		t.Errorf("may go: %+v", may)
	}
	w.do(w.evict("t-0", w.starts[2]))
	w.store.Archive(w.logObjects()[0], false)
	w.v.StoreCheck.EndBackoff()
	w.do(w.evict("t-0", w.starts[0]))
}

// An interrupted eviction is undone if the object has been archived in the meantime.
func TestArchivedObjectOfAnEviction(t *testing.T) { bubble(t, testArchivedObjectOfAnEviction) }

func testArchivedObjectOfAnEviction(t *testing.T) {
	w := newWorld(t, 3)
	evicting(w)
	w.store.Archive(w.logObjects()[0], true)
	w.segment("t-0", w.starts[0]).File.ensureTransfer().evicting = false
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonArchived)
	w.wantState("t-0", w.starts[0], Uploaded)
	w.wantContent(w.dir("t-0"), first(w), firstLog(w))
}
