package fs

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// Timeouts neither count as damage nor hide it, and a denied reader is neither.
func TestReadFailuresByCause(t *testing.T) {
	var r readFailures
	start, timeout := time.Now(), fmt.Errorf("%w after 300ms", coldread.ErrUnavailable)
	r.record(nil, objstore.ErrBadObject, start)
	r.record(nil, timeout, start.Add(time.Second))
	r.record(nil, timeout, start.Add(time.Minute))
	r.record(nil, timeout, start.Add(70*time.Second))
	r.record(nil, coldread.ErrDenied, start.Add(2*time.Minute))
	if u := r.unreadable; r.all.Reads != 5 || u.Reads != 1 || u.err != objstore.ErrBadObject {
		t.Errorf("all: %+v, unreadable: %+v", r.all, u)
	}
	if u := r.unavailable; u.Reads != 3 || u.Last.Sub(u.Since) != 10*time.Second {
		t.Errorf("unavailable: %+v", u)
	}
}

func TestTimeoutDoesNotHideRefusal(t *testing.T) {
	var r readFailures
	start := time.Now()
	r.record(nil, errors.Join(coldread.ErrUnavailable, transport.ErrRefused), start)
	for _, after := range []time.Duration{time.Second, unavailableMaxGap} {
		r.record(nil, coldread.ErrUnavailable, start.Add(after))
		if errors.Is(r.unavailable.err, transport.ErrRefused) != (after < unavailableMaxGap) {
			t.Errorf("after %v, the error is %v", after, r.unavailable.err)
		}
	}
}
