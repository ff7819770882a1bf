package fs

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
)

// While the store is not available there are a few log lines, not one for each read.
func TestColdLog(t *testing.T) {
	var out bytes.Buffer
	l := &coldLog{log: slog.New(slog.NewTextHandler(&out, nil)), nameOf: (*node).String}
	wantLogged := func(want ...string) {
		t.Helper()
		wantLines(t, &out, want)
	}
	now := time.Now()
	a, b := &node{other: new(otherInode)}, &node{other: new(otherInode)}
	unavailable := func(key string) error { return fmt.Errorf("%w: no response for %s", coldread.ErrUnavailable, key) }
	fail := func(n *node, off int64, key string) {
		t.Helper()
		if !l.failed(coldRead{n, off, 4096}, unavailable(key), now) {
			t.Error("the error of an unreachable store is left to the caller to log")
		}
	}

	if l.failed(coldRead{a, 0, 4096}, fmt.Errorf("%w: k", objstore.ErrBadObject), now) || l.failed(coldRead{a, 0, 4096}, errors.New("other"), now) {
		t.Error("an object that is bad was taken for an outage")
	}
	wantLogged()
	for i := range 1000 {
		fail(a, 0, fmt.Sprint("key-", i))
	}
	wantLogged("level=WARN request failed key-0")
	now = now.Add(61 * time.Second)
	fail(b, 8192, "key-b")
	fail(b, 8192, "key-c")
	wantLogged("level=WARN reads=1000 key-b")

	l.succeeded(coldRead{a, 0, 4096}, now) // another range, which may have come from the cache
	l.succeeded(coldRead{b, 0, 4096}, now)
	wantLogged()
	l.succeeded(coldRead{b, 4096, 8192}, now)
	wantLogged("level=INFO failed=1002 after=1m1s")
	l.succeeded(coldRead{b, 4096, 8192}, now)
	wantLogged()

	for range 20 { // the store is flapping
		now = now.Add(100 * time.Millisecond)
		fail(a, 0, "key")
		l.succeeded(coldRead{a, 0, 4096}, now)
	}
	wantLogged()
	now = now.Add(coldLogQuiet)
	fail(a, 0, "key-d")
	wantLogged("request failed key-d")
	now = now.Add(coldLogInterval)
	l.succeeded(coldRead{b, 0, 4096}, now) // a is no longer read
	wantLogged("failed=1")

	now = now.Add(coldLogQuiet)
	fail(a, 0, "key-e")
	wantLogged("request failed key-e")
	now = now.Add(5 * time.Hour) // without reads, the end of the outage is unknown
	fail(a, 0, "key-f")
	wantLogged("request failed key-f")
}

// wantLines fails the test unless the log since the last call has one line for each element of
// want, containing that element's words.
func wantLines(t *testing.T, out *bytes.Buffer, want []string) {
	t.Helper()
	lines := slices.Collect(strings.Lines(out.String()))
	out.Reset()
	if len(lines) != len(want) {
		t.Fatalf("%d lines, want %d: %.300q", len(lines), len(want), lines)
	}
	for i, words := range want {
		for word := range strings.FieldsSeq(words) {
			if !strings.Contains(lines[i], word) {
				t.Errorf("line %q lacks %q", lines[i], word)
			}
		}
	}
}
