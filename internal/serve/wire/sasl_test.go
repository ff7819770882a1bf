package wire

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/clock"
)

func TestAuthentication(t *testing.T) {
	versions := encode(&kmsg.ApiVersionsRequest{})
	handshake := func(version int16, name string) []byte {
		return encode(&kmsg.SASLHandshakeRequest{Version: version, Mechanism: name})
	}
	token := func(text string) []byte { return encode(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(text)}) }
	plain := handshake(1, mechanism)

	for name, c := range map[string]struct {
		requests [][]byte
		accepted bool
		delay    time.Duration
	}{
		"the right password":           {[][]byte{versions, versions, plain, token("\x00u\x00p")}, true, 0},
		"the user's own identity":      {[][]byte{plain, token("u\x00u\x00p")}, true, 0},
		"the old handshake":            {[][]byte{handshake(0, mechanism), withSize([]byte("\x00u\x00p"))}, true, 0},
		"a wrong password":             {[][]byte{plain, token("\x00u\x00x")}, false, FailureDelay},
		"a wrong one in the old way":   {[][]byte{handshake(0, mechanism), withSize([]byte("\x00u\x00x"))}, false, FailureDelay},
		"a second attempt":             {[][]byte{plain, token("\x00u\x00x"), token("\x00u\x00p")}, false, FailureDelay},
		"another user's identity":      {[][]byte{plain, token("admin\x00u\x00p")}, false, FailureDelay},
		"an empty token":               {[][]byte{plain, token("")}, false, FailureDelay},
		"another mechanism":            {[][]byte{handshake(1, "GSSAPI"), token("\x00u\x00p")}, false, 0},
		"no handshake":                 {[][]byte{token("\x00u\x00p")}, false, 0},
		"only a handshake":             {[][]byte{plain}, false, 0},
		"nothing":                      {nil, false, 0},
		"a large request":              {[][]byte{handshake(1, string(make([]byte, maxLoginSize))), token("\x00u\x00p")}, false, 0},
		"many requests before a login": {[][]byte{versions, versions, versions, plain, token("\x00u\x00p")}, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := startServer(t, Options{Authenticate: func(_ context.Context, user, password string) bool { return user == "u" && password == "p" }}).Dial()
				began := time.Now()
				for _, request := range c.requests {
					exchange(conn, request)
				}
				if accepted := exchange(conn, fetch(0, 0)) != nil; accepted != c.accepted || time.Since(began) != c.delay {
					t.Errorf("a fetch is answered: %v, after %v", accepted, time.Since(began))
				}
			})
		})
	}
}

func TestAbandonedLoginStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waiting atomic.Int64
		conn := startServer(t, Options{Authenticate: func(ctx context.Context, _, _ string) bool {
			waiting.Add(1)
			defer waiting.Add(-1)
			<-ctx.Done()
			return false
		}}).Dial()
		exchange(conn, encode(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}))
		conn.Write(encode(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00u\x00p")}))

		time.Sleep(2 * stallTimeout)
		connected := waiting.Load()
		conn.Close()
		synctest.Wait()
		if connected != 1 || waiting.Load() != 0 {
			t.Errorf("%d checks waited while the client was connected, and %d afterwards", connected, waiting.Load())
		}
	})
}

func TestRequestDuringTheLoginIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := startServer(t, Options{Authenticate: func(ctx context.Context, _, _ string) bool { return clock.Sleep(ctx, time.Second) }}).Dial()
		exchange(conn, encode(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}))
		both := append(encode(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00u\x00p")}), fetch(0, 0)...)
		exchange(conn, both)
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Errorf("the fetch has no response: %v", err)
		}
	})
}
