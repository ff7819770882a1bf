//go:build nightly

package tiering

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/metrics/status"
)

// crawler is a proxy in front of an S3 server, which slows down one large body.
type crawler struct {
	countdown      atomic.Int32 // the body that takes it to 0 crawls
	began, arrived atomic.Int32 // crawling bodies
}

func (c *crawler) wrap(body io.ReadCloser, size int64) io.ReadCloser {
	if size < 1<<20 || c.countdown.Add(-1) != 0 {
		return body
	}
	c.began.Add(1)
	return crawlingBody{body, c}
}

// crawlingBody delivers 100 KiB/s.
type crawlingBody struct {
	io.ReadCloser
	*crawler
}

func (b crawlingBody) Read(p []byte) (int, error) {
	time.Sleep(40 * time.Millisecond)
	n, err := b.ReadCloser.Read(p[:min(len(p), 4<<10)])
	if err == io.EOF {
		b.arrived.Add(1)
	}
	return n, err
}

// volume returns a directory with two equal segments of 64 MB, and their content.
func (c *crawler) volume(t *testing.T) (*fixture.Plain, []byte) {
	store, endpoint := fixture.S3Store(t)
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(&httputil.ReverseProxy{
		FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // the signature covers the host
			r.Out.Body = c.wrap(r.Out.Body, r.In.ContentLength)
		},
		ModifyResponse: func(r *http.Response) error {
			if r.Request.Method == http.MethodGet {
				r.Body = c.wrap(r.Body, r.ContentLength)
			}
			return nil
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	store.Settings = strings.ReplaceAll(store.Settings, endpoint, server.URL)

	p := fixture.NewPlain(t, store, "")
	log, index, end := segmenttest.Kafka(0, 6400, 5, 2000)
	for _, dir := range []string{"t-0", "t-1"} {
		p.Must(os.Mkdir(p.Path(dir), 0o755))
		p.Write(dir+fixture.BaseName(0)+".log", log)
		p.Write(dir+fixture.BaseName(0)+".index", index)
		p.Write(dir+fixture.BaseName(end)+".log", nil)
	}
	for _, name := range []string{"recovery-point", "replication"} {
		p.Write(name+"-offset-checkpoint", []byte("0\n2\nt 0 32000\nt 1 32000\n"))
	}
	return p, log
}

// A mount replaces a crawling PUT and a crawling GET, so neither body arrives whole.
func TestCrawlingConnections(t *testing.T) {
	t.Parallel()
	var c crawler
	p, log := c.volume(t)
	c.countdown.Store(1)
	began := time.Now()
	p.Mount()
	p.Evict()
	t.Logf("the uploads took %v", time.Since(began))

	c.countdown.Store(4)
	began = time.Now()
	for _, dir := range []string{"t-0", "t-1"} {
		if got, err := p.ReadCold(dir + fixture.BaseName(0) + ".log"); err != nil || !bytes.Equal(got, log) {
			t.Fatalf("%s: %d bytes, %v", dir, len(got), err)
		}
	}
	t.Logf("the reads took %v", time.Since(began))

	if c.began.Load() != 2 || c.arrived.Load() != 0 {
		t.Errorf("%d of %d crawling bodies have arrived", c.arrived.Load(), c.began.Load())
	}
}

// An upload that an unmount or a crash has interrupted does not count as stored.
func TestSizesAfterInterruptedUploads(t *testing.T) {
	t.Parallel()
	var c crawler
	p, log := c.volume(t)
	c.countdown.Store(1)
	p.Mount()
	p.Eventually("an upload runs", func() bool { return c.began.Load() == 1 })
	p.Stop()

	c.countdown.Store(1)
	p.Mount()
	p.Eventually("an upload runs again", func() bool { return c.began.Load() == 2 })
	p.KillDaemon()
	p.Evict()

	p.Eventually("the status agrees with a listing", func() bool {
		var s status.Status
		r, err := p.Daemon.Run(p.Ctx, "status", "--json", p.BackingDir)
		p.Must(err)
		p.Must(json.Unmarshal([]byte(r.Stdout), &s))
		objects, err := p.Store.Objects("", ".log")
		p.Must(err)
		return s.Tombstones >= 2 && s.Stored.Bytes+s.Stored.RemovedBytes == int64(len(objects)*len(log))
	})
}
