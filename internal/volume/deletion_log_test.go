package volume

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// The log names each segment that the broker deletes, and each object that is deleted from the
// store.
func TestDeletionsAreLogged(t *testing.T) { bubble(t, testDeletionsAreLogged) }

func testDeletionsAreLogged(t *testing.T) {
	w := newWorld(t, 4)
	var log bytes.Buffer
	w.tune = func(o *Options) {
		o.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	w.reopen()
	d := w.dir("t-0")
	w.remote(w.starts[0])
	for i, want := range []string{"was=remote", "was=local"} {
		segment := name(w.starts[i])
		w.do(w.v.Namespace.Rename(d, segment, d, segment+".deleted", 0))
		log.Reset()
		w.do(w.v.Namespace.Unlink(d, segment+".deleted"))
		if got := log.String(); !strings.Contains(got, `msg="deleted by the broker" partition=t-0 segment=`+segment) || !strings.Contains(got, want) {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	log.Reset()
	w.do(w.v.Namespace.Unlink(d, strings.TrimSuffix(name(w.starts[1]), "log")+"index"))
	if log.Len() > 0 {
		t.Errorf("an index is no segment: %s", log.String())
	}
	w.collectAll()
	if got := log.String(); strings.Count(got, "deleted from the store") != 1 || !strings.Contains(got, "/t-0/") {
		t.Errorf("got %q", got)
	}
}
