package coldread

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// After a failed read-ahead, the READ of a large folio is treated like that of a page: a lookup waits
// for it, and a send that fails prepares its retry. Further read-ahead still fails early.
func TestLargeFolios(t *testing.T) {
	const window = 512 << 10
	for name, c := range map[string]struct {
		call  call
		later time.Duration
		off   int64
		size  int
		want  error
	}{
		"a folio as large as the read-ahead": {headerAt(window), 0, window, window, nil},
		"a folio that is needed later":       {headerAt(window), time.Minute, window, 64 << 10, nil},
		"a folio of an earlier read-ahead":   {headerAt(0), 0, 0, 64 << 10, nil},
		"a thread that is not asleep yet":    {call{}, 0, 0, 64 << 10, nil},
		"a send":                             {sendfile(segmentFD), time.Minute, 0, 64 << 10, errSend},
		"read-ahead that is not aligned":     {headerAt(page), time.Minute, page, window, ErrReadAhead},
		"read-ahead elsewhere":               {headerAt(2 * window), time.Minute, 2 * window, window, ErrReadAhead},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t)
				k.largeFolios = true
				k.cache.fetch = after(2 * time.Second)
				for _, off := range []int64{0, 4 * window, window} {
					if _, err := k.read(headerAt(off), off, window); !errors.Is(err, ErrReadAhead) {
						t.Fatalf("the read-ahead at %d: %v", off, err)
					}
				}
				time.Sleep(c.later)
				if _, err := k.read(c.call, c.off, c.size); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}
