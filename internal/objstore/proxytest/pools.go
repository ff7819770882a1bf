package proxytest

import (
	"io"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// CheckPools checks the connection pools of the stores that open returns for the server at
// upstream: uploads and reads have a pool each, an idle connection is reused, and it is closed after
// the idle timeout. Reuse is checked with a timeout that cannot expire, so the speed of the machine
// does not matter.
func CheckPools(t *testing.T, upstream string, open func(p *Proxy, idle time.Duration) objstore.Store) {
	t.Helper()
	p := Start(t, upstream)
	p.checkReuse(t, open(p, time.Hour))
	p = Start(t, upstream)
	s := open(p, 200*time.Millisecond)
	useBothPools(t, s)
	p.checkExpiry(t, s)
}

func (p *Proxy) checkReuse(t *testing.T, s objstore.Store) {
	t.Helper()
	for range 3 {
		useBothPools(t, s)
	}
	if n := p.Connections(); n != 2 {
		t.Fatalf("%d connections for two pools", n)
	}
}

func (p *Proxy) checkExpiry(t *testing.T, s objstore.Store) {
	t.Helper()
	before := p.Connections()
	for range before {
		select {
		case <-p.Closed:
		case <-time.After(wait.Timeout()):
			t.Fatal("an idle connection stays open")
		}
	}
	getOnce(t, s)
	if n := p.Connections(); n != before+1 {
		t.Fatalf("%d connections, want %d", n, before+1)
	}
}

func useBothPools(t *testing.T, s objstore.Store) {
	t.Helper()
	if _, err := s.Put(t.Context(), "k", objstore.BytesBody([]byte("0123456789")), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	getOnce(t, s)
	if _, err := s.List(t.Context(), "", "", objstore.ListOptions{}); err != nil {
		t.Fatal(err)
	}
}

func getOnce(t *testing.T, s objstore.Store) {
	t.Helper()
	r, err := s.GetRange(t.Context(), "k", 0, 10)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(io.Discard, r); err != nil {
		t.Fatal(err)
	}
}
