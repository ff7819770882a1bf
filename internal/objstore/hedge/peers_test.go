package hedge

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	fast  = 80 << 20 // bytes per second
	crawl = 100 << 10
)

// link is a store whose requests share a rate.
type link struct {
	objstore.Store
	total    int64
	crawling []int64 // the numbers of the requests that have a bad connection

	requests, active, bytes atomic.Int64
}

// connection transfers zeros.
type connection struct {
	*link
	rate, rest int64
}

func (l *link) connect(size int64) *connection {
	c := &connection{l, fast, size}
	if slices.Contains(l.crawling, l.requests.Add(1)) {
		c.rate = crawl
	}
	time.Sleep(usual)
	l.active.Add(1)
	return c
}

func (c *connection) Read(p []byte) (int, error) {
	n := min(int64(len(p)), c.rest)
	if n == 0 {
		return 0, io.EOF
	}
	time.Sleep(time.Duration(n) * time.Second / time.Duration(min(c.rate, c.total/c.active.Load())))
	c.rest -= n
	c.bytes.Add(n)
	return int(n), nil
}

func (c *connection) Close() error {
	c.active.Add(-1)
	return nil
}

func (l *link) GetRange(_ context.Context, _ string, _, n int64) (io.ReadCloser, error) {
	return l.connect(n), nil
}

func (l *link) Put(_ context.Context, _ string, body objstore.Body, _ objstore.PutOptions) (objstore.PutResult, error) {
	c := l.connect(body.Size)
	defer c.Close()
	for buf := make([]byte, 256<<10); c.rest > 0; {
		if _, err := body.R.ReadAt(buf, body.Size-c.rest); err != nil {
			return objstore.PutResult{}, err
		}
		_, _ = c.Read(buf)
	}
	return objstore.PutResult{}, nil
}

// slowSource takes its time for each read.
type slowSource time.Duration

func (s slowSource) ReadAt(p []byte, _ int64) (int, error) {
	time.Sleep(time.Duration(s))
	return len(p), nil
}

// download reads ranges of 8 MiB, and returns how long that took.
func download(t *testing.T, s objstore.Store, ranges, parallel int) time.Duration {
	began := time.Now()
	var all errgroup.Group
	all.SetLimit(parallel)
	for range ranges {
		all.Go(func() error {
			r, err := s.GetRange(t.Context(), "key", 0, 8<<20)
			if err != nil {
				return err
			}
			defer r.Close()
			_, err = io.Copy(io.Discard, r)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Error(err)
	}
	return time.Since(began)
}

func upload(t *testing.T, s objstore.Store, from slowSource, size int64) time.Duration {
	began := time.Now()
	if _, err := s.Put(t.Context(), "key", objstore.Body{R: from, Size: size}, objstore.PutOptions{}); err != nil {
		t.Error(err)
	}
	return time.Since(began)
}

func TestCrawlingGet(t *testing.T) {
	for _, crawling := range [][]int64{{1}, {9}, {16}, {2, 3, 5, 8, 13}} {
		synctest.Test(t, func(t *testing.T) {
			l := &link{total: 100 * fast, crawling: crawling}
			took := download(t, Wrap(l, always), 16, 8)
			if took > 3*time.Second || l.requests.Load() != int64(16+len(crawling)) || l.bytes.Load() != 128<<20 {
				t.Errorf("%v crawl: %d requests for %d bytes took %v", crawling, l.requests.Load(), l.bytes.Load(), took)
			}
		})
	}
}

func TestFirstGetCrawls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{total: fast, crawling: []int64{1}}
		if took := download(t, Wrap(l, always), 1, 1); took > time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

func TestCrawlingPut(t *testing.T) {
	for _, crawling := range []int64{1, 2} { // beside a later peer, or an earlier one
		synctest.Test(t, func(t *testing.T) {
			l := &link{total: 100 * fast, crawling: []int64{crawling}}
			s := WrapPuts(l)
			var all sync.WaitGroup
			for range 2 {
				all.Go(func() {
					if took := upload(t, s, 0, 1<<30); took > time.Minute {
						t.Errorf("request %d crawls: a PUT took %v", crawling, took)
					}
				})
				time.Sleep(20 * time.Second)
			}
			all.Wait()
		})
	}
}

func TestSlowSourceIsNoCrawl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{total: fast}
		s := WrapPuts(l)
		for _, pause := range []time.Duration{0, 5 * time.Second, 0} {
			upload(t, s, slowSource(pause), 1<<30)
		}
		if n := l.requests.Load(); n != 3 {
			t.Errorf("%d requests", n)
		}
	})
}

// A thin link costs no request, however many share it. A link that becomes thin costs one.
func TestThinLink(t *testing.T) {
	const thin = 2 << 20
	for before, replaced := range map[int64]int64{thin: 0, fast: 1} {
		synctest.Test(t, func(t *testing.T) {
			down, up := &link{total: before}, &link{total: before}
			gets, puts := Wrap(down, always), WrapPuts(up)
			for _, parallel := range []int{1, 32, 1, 4} {
				download(t, gets, parallel, parallel)
				var all sync.WaitGroup
				for range parallel {
					all.Go(func() { upload(t, puts, 0, 64<<20) })
				}
				all.Wait()
				down.total, up.total = thin, thin
			}

			if want := 38 + replaced; down.requests.Load() != want || up.requests.Load() != want {
				t.Errorf("%d GETs and %d PUTs; want %d", down.requests.Load(), up.requests.Load(), want)
			}
		})
	}
}

// Packs and PUTs with a slow source do not show what a connection can do, however many there are.
func TestSlowPeersHideNoCrawl(t *testing.T) {
	for _, size := range []int64{300 << 10, 16 << 20} {
		synctest.Test(t, func(t *testing.T) {
			s := WrapPuts(&link{total: fast, crawling: []int64{maxPeers + 2}})
			upload(t, s, 0, 1<<30)
			for range maxPeers {
				upload(t, s, slowSource(time.Second), size)
			}

			if took := upload(t, s, 0, 1<<30); took > time.Minute {
				t.Errorf("after peers of %d bytes, a PUT took %v", size, took)
			}
		})
	}
}
