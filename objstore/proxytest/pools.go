package proxytest

import (
	"io"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/objstore"
)

// CheckPools is [Proxy.CheckPools] for stores before the server at a URL. open returns a store behind p whose connections may idle
// for so long: on a busy machine they are given more time.
func CheckPools(t *testing.T, upstream string, open func(p *Proxy, idle time.Duration) objstore.Store) {
	t.Helper()
	for idle := 200 * time.Millisecond; ; idle *= 4 {
		if p := Start(t, upstream); p.checkPools(t, open(p, idle), idle) {
			return
		}
	}
}

// CheckPools checks of a store behind the proxy that uploads and reads have pools of
// their own, that an idle connection is used again while it is young, and not later. The
// store's connections may idle for a part of a second.
func (p *Proxy) CheckPools(t *testing.T, s objstore.Store) {
	t.Helper()
	p.checkPools(t, s, time.Hour)
}

// checkPools returns false if the machine was too slow to keep a connection in use.
func (p *Proxy) checkPools(t *testing.T, s objstore.Store, idle time.Duration) bool {
	t.Helper()
	start := time.Now()
	for range 3 {
		if err := s.Put(t.Context(), "k", objstore.BytesBody([]byte("0123456789")), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		getOnce(t, s)
		if _, err := s.List(t.Context(), "", ""); err != nil {
			t.Fatal(err)
		}
	}
	if n := p.Connections(); n != 2 {
		if time.Since(start) >= idle {
			return false
		}
		t.Fatalf("%d connections for two pools", n)
	}
	for range 2 {
		select {
		case <-p.Closed:
		case <-time.After(wait.Timeout()):
			t.Fatal("an idle connection stays open")
		}
	}
	getOnce(t, s)
	if n := p.Connections(); n != 3 {
		t.Fatalf("%d connections", n)
	}
	return true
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
