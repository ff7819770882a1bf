//go:build system

package kernels

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// fetches is a simulated Kafka on a mount whose store fails on demand.
type fetches struct {
	*mount
	store    *proxy.Proxy
	server   *kafkasim.FetchServer
	segments []string          // the paths of the evicted segments, whose beginnings are cached
	logs     map[string][]byte // by path
}

// newFetches evicts segments under the simulated Kafka. The test fails if that Kafka would halt.
func newFetches(t *testing.T, kafka45 bool, settings string) *fetches {
	t.Helper()
	p, err := proxy.Start(s3test.StartMemory(t, s3test.Kind{}).URL)
	check(t, err)
	t.Cleanup(func() { check(t, p.Close()) })
	store := rig.S3(p.Endpoint, s3test.Region, s3test.Bucket, s3test.AccessKey, s3test.SecretKey, "")
	f := &fetches{mount: newMountWith(t, binary, "auto", store, oneChunk+settings), store: p}

	// A download ends at a batch boundary. With batches of 4 KiB, the cached data ends with its chunk.
	const batches, payload = 512, 798
	f.logs = f.produceBatches("orders-0", 5, batches, payload)
	all := slices.Sorted(maps.Keys(f.logs))
	if size := len(f.logs[all[0]]); size != 2*cachedBytes {
		t.Fatalf("a segment has %d bytes; want two chunks", size)
	}
	f.segments = all[:len(all)-1]
	f.server, err = kafkasim.StartFetchServer(kafkasim.FetchOptions{Dir: t.TempDir(), Segments: all, Kafka45: kafka45})
	check(t, err)
	t.Cleanup(func() {
		f.restoreStore()
		if state, err := f.server.State(); err != nil || state.Halt != "" {
			t.Errorf("Kafka would have failed: %s, %v", state.Halt, err)
		}
		check(t, f.server.Kill())
	})

	f.endStartup()
	f.tierfs("evict", "--all", f.backingDir)
	for i, path := range f.segments {
		wait.Eventually(t, "the descriptor of "+path+" has O_DIRECT", func() bool {
			direct, err := f.server.ReadsDirectly(path)
			check(t, err)
			return direct
		})
		f.cacheBeginning(i)
	}
	return f
}

// endStartup replaces the checkpoint of the high watermarks, as Kafka does once it serves. No read of a
// starting broker fails.
func (f *fetches) endStartup() {
	f.t.Helper()
	path := f.path("replication-offset-checkpoint")
	content, err := os.ReadFile(path)
	check(f.t, err)
	wait.Eventually(f.t, "the startup ends", func() bool {
		check(f.t, os.WriteFile(path+".tmp", content, 0o644))
		check(f.t, os.Rename(path+".tmp", path))
		s, err := f.daemon.Status(f.ctx)
		check(f.t, err)
		return len(s.BrokerStarts) == 0
	})
}

// cacheBeginning reads the first chunk of a segment as another program, which waits for a slow machine.
func (f *fetches) cacheBeginning(segment int) {
	f.t.Helper()
	file, err := os.OpenFile(f.segments[segment], os.O_RDONLY|unix.O_DIRECT, 0) // the kernel reads nothing ahead
	check(f.t, err)
	defer file.Close()
	wait.Eventually(f.t, "the beginning of a segment is cached", func() bool {
		_, err := file.ReadAt(make([]byte, cachedBytes), 0)
		return err == nil
	})
}

func (f *fetches) region(segment int, offset, size int64) kafkasim.Region {
	return kafkasim.Region{Path: f.segments[segment], Offset: offset, Size: size}
}

// acrossHole returns a send that begins in the cached data of a segment, and ends behind it.
func (f *fetches) acrossHole(segment int, tls bool) kafkasim.Send {
	return kafkasim.Send{Region: f.region(segment, cachedBytes/2+1, cachedBytes), TLS: tls}
}

// endingLikeLookup returns a TLS send of which only the last read misses the cache. That read has the
// size of a lookup's.
func (f *fetches) endingLikeLookup(segment int) kafkasim.Send {
	return kafkasim.Send{Region: f.region(segment, cachedBytes-tlsRead, tlsRead+headerSize), TLS: true}
}

// delayStore makes requests wait until restoreStore.
func (f *fetches) delayStore() {
	f.store.Bandwidth(0)
	f.store.Latency(time.Hour)
	check(f.t, f.store.Set(f.ctx, proxy.Slow))
}

func (f *fetches) restoreStore() {
	f.store.Latency(0)
	check(f.t, f.store.Set(context.Background(), proxy.Pass))
}

// watchRequests returns a function that reports whether the store has got a request for a segment since.
func (f *fetches) watchRequests(segment int) func() bool {
	var requested atomic.Bool
	baseOffset := strings.TrimSuffix(filepath.Base(f.segments[segment]), ".log")
	f.store.HangIf(func(r *http.Request) bool {
		if strings.Contains(r.URL.Path, baseOffset) {
			requested.Store(true)
		}
		return false
	})
	return requested.Load
}

func (f *fetches) lateSends() int {
	f.t.Helper()
	value, err := f.daemon.Metric(f.ctx, "tierfs_late_sends")
	check(f.t, err)
	return int(value)
}

func (f *fetches) state() kafkasim.FetchState {
	f.t.Helper()
	state, err := f.server.State()
	check(f.t, err)
	return state
}

// pendingSend is a send that runs in the background.
type pendingSend struct {
	t      *testing.T
	send   kafkasim.Send
	done   chan struct{}
	result kafkasim.Result
	err    error
}

func (f *fetches) start(send kafkasim.Send) *pendingSend {
	p := &pendingSend{t: f.t, send: send, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.result, p.err = f.server.Send(send)
	}()
	return p
}

// startLate starts a send, and waits until it has got EAGAIN.
func (f *fetches) startLate(send kafkasim.Send) *pendingSend {
	f.t.Helper()
	before := f.state().Delayed
	p := f.start(send)
	wait.Eventually(f.t, "a send gets EAGAIN", func() bool { return p.ended() || f.state().Delayed > before })
	if p.ended() {
		r := p.wait()
		f.t.Fatalf("the send %+v has ended after %d bytes with %q; want it to be late", send, len(r.Data), r.Failure)
	}
	return p
}

func (p *pendingSend) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *pendingSend) wait() kafkasim.Result {
	p.t.Helper()
	wait.Eventually(p.t, fmt.Sprintf("the end of the send %+v", p.send), p.ended)
	check(p.t, p.err)
	return p.result
}

// requireServed checks that a send transfers exactly its region.
func (f *fetches) requireServed(p *pendingSend) {
	f.t.Helper()
	r, want := p.wait(), f.logs[p.send.Path][p.send.Offset:][:p.send.Size]
	if r.Failure != "" || !bytes.Equal(r.Data, want) {
		f.t.Errorf("the send %+v has transferred %d bytes, which differ from its region, and ends with %q", p.send, len(r.Data), r.Failure)
	}
}
