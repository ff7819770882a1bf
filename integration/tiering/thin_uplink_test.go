//go:build nightly

package tiering

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// segmentMeter counts the bytes of segments that arrive at an S3 server.
type segmentMeter struct {
	received, stored atomic.Int64
	atFirst          atomic.Int64 // received, when the first segment was stored
}

// start returns the endpoint of a proxy that meters the requests to upstream.
func (m *segmentMeter) start(t *testing.T, upstream string) string {
	target, err := url.Parse(upstream)
	if err != nil {
		t.Fatal(err)
	}

	isSegment := func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".log")
	}
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // the signature covers the host
			if isSegment(r.In) {
				r.Out.Body = io.NopCloser(io.TeeReader(r.Out.Body, m))
			}
		},
		ModifyResponse: func(r *http.Response) error {
			if isSegment(r.Request) && r.StatusCode == http.StatusOK {
				m.atFirst.CompareAndSwap(0, m.received.Load())
				m.stored.Add(r.Request.ContentLength)
			}
			return nil
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(server.Close)
	return server.URL
}

func (m *segmentMeter) Write(p []byte) (int, error) {
	m.received.Add(int64(len(p)))
	return len(p), nil
}

// Behind a thin uplink, no byte is sent twice, and the first segment does not share the link with
// all the others.
func TestThinUplink(t *testing.T) {
	t.Parallel()
	const partitions, sealed = 8, 4

	store, endpoint := fixture.S3Store(t)
	var meter segmentMeter
	link, err := proxy.StartLink(meter.start(t, endpoint))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = link.Close() })
	link.Bandwidth(2 << 20)
	store.Settings = strings.ReplaceAll(store.Settings, endpoint, link.Endpoint)

	p := fixture.NewPlain(t, store, "[upload]\nsegment_timeout = \"1 s\"\n")
	var size int64
	var dirs []string
	for i := range partitions {
		dir := fmt.Sprint("t-", i)
		dirs = append(dirs, dir)
		p.Must(os.Mkdir(p.Path(dir), 0o755))
		next := uint64(0)
		for range sealed {
			log, index, end := segmenttest.Kafka(next, 250, 5, 2000)
			p.Write(dir+fixture.BaseName(next)+".log", log)
			p.Write(dir+fixture.BaseName(next)+".index", index)
			next, size = end, int64(len(log))
		}
		p.Write(dir+fixture.BaseName(next)+".log", nil)
	}
	p.Write("replication-offset-checkpoint", fixture.Checkpoint(dirs...))

	p.Mount()
	total := partitions * sealed * size
	allowed := total * 105 / 100
	p.Eventually("all segments are stored, or too much was sent", func() bool {
		return meter.stored.Load() >= total || meter.received.Load() > allowed
	})

	received, stored, atFirst := meter.received.Load(), meter.stored.Load(), meter.atFirst.Load()
	t.Logf("sent %d bytes to store %d, and %d until the first segment of %d was stored", received, stored, atFirst, size)
	if received > allowed {
		t.Error("uploads were thrown away")
	}
	if atFirst > 2*size {
		t.Error("the first segment was stored late")
	}
}
