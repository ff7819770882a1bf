package proxytest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// Subject describes a backend and its server for tests with network faults.
type Subject struct {
	Server    string // the server's origin, such as http://127.0.0.1:9000
	Put, Head string // the HTTP methods that Put and Head use
	// Head503 is the error that Head returns for a 503 without an error code. If it is nil, any
	// retryable error is accepted.
	Head503 error
	// Open returns a store that reaches its server at origin and has its own connections. All these
	// stores use the same bucket. The store must have a SetStall method, which sets the stall
	// timeout of response bodies.
	Open func(t testing.TB, origin string) objstore.Store
	// Says returns a handler that sends an error in the server's format. code is the server's error
	// code or reason, and may be empty.
	Says func(status int, code string) http.HandlerFunc
}

// Row describes a fault that is injected into one request of a call.
type Row struct {
	Name  string
	Do    func(p *Proxy, w http.ResponseWriter, r *http.Request)
	Want  error  // the error of a single attempt; nil accepts any error
	Class string // the class of that error; "" accepts any class
	Ops   string // the affected calls, separated by spaces; "" means all
	Words string // text that the error must contain
	Done  bool   // the server executes the request, but the client does not learn that
	Slow  bool   // only the attempt's timeout ends the request
	Stall bool   // the body's stall timeout ends the request
}

// Refusal returns a row for an error response of the server with the given status and code.
func (s Subject) Refusal(status int, code string, want error, class, ops string) Row {
	name := fmt.Sprint(status, "_", code)
	return Row{Name: name, Do: FromHandler(s.Says(status, code)), Want: want, Class: class, Ops: ops}
}

const (
	intactKey = "sound/k" // the key of an intact object with content
	stall     = 300 * time.Millisecond
	// limit is the timeout of an attempt that would otherwise hang. It is increased if a busy
	// machine does not reach the fault in time.
	limit = 150 * time.Millisecond
)

// content is the object for the range faults. Of its 100,000 bytes, the tests request 1,000 at
// offset 10.
var content = bytes.Repeat([]byte("0123456789"), 10_000)

// call is a store operation that checks its own result. Only operations that modify the store use
// key.
type call struct {
	name string
	run  func(ctx context.Context, s objstore.Store, key string) error
}

var calls = []call{
	{"put", func(ctx context.Context, s objstore.Store, key string) error {
		return storetest.ErrOf(s.Put(ctx, key, objstore.BytesBody(content), objstore.PutOptions{}))
	}},
	{"put_if_absent", func(ctx context.Context, s objstore.Store, key string) error {
		return storetest.ErrOf(s.Put(ctx, key, objstore.BytesBody(content), objstore.PutOptions{IfAbsent: true}))
	}},
	{"get", func(ctx context.Context, s objstore.Store, _ string) error {
		r, err := s.GetRange(ctx, intactKey, 10, 1000)
		if err != nil {
			return err
		}
		defer r.Close()
		got, err := io.ReadAll(r)
		if err == nil && !bytes.Equal(got, content[10:1010]) {
			return errors.New("other bytes")
		}
		return err
	}},
	{"head", func(ctx context.Context, s objstore.Store, _ string) error {
		info, err := s.Head(ctx, intactKey)
		if err == nil && (info.Size != int64(len(content)) || info.CRC64NVME != objstore.BytesBody(content).CRC64NVME) {
			return errors.New("another object")
		}
		return err
	}},
	{"list", func(ctx context.Context, s objstore.Store, _ string) error {
		page, err := s.List(ctx, "sound/", "", objstore.ListOptions{})
		if err == nil && (len(page.Objects) != 1 || page.Objects[0].Key != intactKey || page.More) {
			return errors.New("another listing")
		}
		return err
	}},
	{"delete", func(ctx context.Context, s objstore.Store, key string) error { return s.Delete(ctx, key) }},
}

func (s Subject) method(op string) string {
	switch op {
	case "put", "put_if_absent":
		return s.Put
	case "head":
		return s.Head
	case "delete":
		return http.MethodDelete
	}
	return http.MethodGet
}

// CheckFaults injects every fault, including those in more, into every kind of call. It checks the
// result of a single attempt, the number of requests and the server's state afterwards, and then
// repeats the checks with retries.
func (s Subject) CheckFaults(t *testing.T, more ...Row) {
	elsewhere := Start(t, s.Server)
	t.Cleanup(func() { // runs after the parallel subtests
		if n := elsewhere.Connections(); n > 0 {
			t.Errorf("%d connections to the target of a redirect", n)
		}
	})
	direct := s.Open(t, s.Server)
	if _, err := direct.Put(t.Context(), intactKey, objstore.BytesBody(content), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	closed := s.Open(t, "http://"+ClosedPort(t))
	for _, c := range calls {
		t.Run("refused/"+c.name, func(t *testing.T) {
			checkErr(t, c.run(t.Context(), closed, intactKey), objstore.ErrTransient, "retry")
		})
	}
	for _, row := range append(s.rows(elsewhere.URL), more...) {
		for _, c := range calls {
			if row.Ops != "" && !strings.Contains(" "+row.Ops+" ", " "+c.name+" ") {
				continue
			}
			t.Run(row.Name+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				m := &faultCase{Subject: s, t: t, p: Start(t, s.Server), direct: direct, row: row, call: c, limit: limit}
				m.once()
				m.retried()
			})
		}
	}
}

// faultCase is the test of one call with one fault.
type faultCase struct {
	Subject
	t      *testing.T
	p      *Proxy
	direct objstore.Store
	row    Row
	call   call
	limit  time.Duration // timeout of an attempt, if the row is slow
	passes bool          // the call succeeded or is retryable
	tries  int           // expected number of attempts with retries
}

// begin arms the fault for a call with the given key, and returns the store to call.
func (m *faultCase) begin(key string) objstore.Store {
	m.t.Helper()
	if m.call.name == "delete" {
		if _, err := m.direct.Put(m.t.Context(), key, objstore.BytesBody(nil), objstore.PutOptions{}); err != nil {
			m.t.Fatal(err)
		}
	}
	s := m.Open(m.t, m.p.URL)
	if m.row.Stall {
		s.(interface{ SetStall(time.Duration) }).SetStall(stall)
	}
	if m.row.Slow {
		s = objstore.WithDeadline(s, objstore.DeadlineOptions{Put: m.limit, Get: m.limit, Request: m.limit, MinRate: 1 << 40})
	}
	m.p.SetFault(Once(m.method(m.call.name), func(w http.ResponseWriter, r *http.Request) { m.row.Do(m.p, w, r) }))
	return s
}

func (m *faultCase) key(suffix string) string {
	return m.row.Name + "/" + m.call.name + "/" + suffix
}

// once makes the call without retries.
func (m *faultCase) once() {
	m.t.Helper()
	key := m.key("once")
	err := m.call.run(m.t.Context(), m.begin(key), key)
	for m.row.Slow && !m.p.hung.Load() {
		m.limit *= 2
		m.p = Start(m.t, m.Server) // late requests to the old proxy cannot trigger the new fault
		key += "_more"
		err = m.call.run(m.t.Context(), m.begin(key), key)
	}
	if settled := m.call.name == "put_if_absent" && m.row.Done && !m.row.Slow; settled {
		if err != nil {
			m.t.Fatalf("it was not found out what became of it: %v", err)
		}
	} else {
		checkErr(m.t, err, m.row.Want, m.row.Class)
		m.checkWords(err, key)
	}
	if n := m.p.Count(m.method(m.call.name)); n != 1 {
		m.t.Errorf("%d requests for one try", n)
	}
	m.checkEffect(key, err == nil || m.row.Done)
	m.passes = err == nil || objstore.Retryable(err)
	m.tries = 1
	if err != nil && m.passes && !m.row.Slow {
		m.tries = 2
	}
}

// retried makes the call with retries. For a slow row, it repeats the call without the fault
// instead, to avoid waiting for another timeout.
func (m *faultCase) retried() {
	m.t.Helper()
	key := m.key("once")
	var s objstore.Store
	if m.row.Slow {
		m.p.SetFault(nil)
		s = m.Open(m.t, m.p.URL)
	} else {
		key = m.key("retried")
		s = objstore.WithRetry(m.begin(key), objstore.RetryOptions{Base: time.Millisecond, Throttle: time.Millisecond})
	}
	err := m.call.run(m.t.Context(), s, key)
	n := m.p.Count(m.method(m.call.name))
	if m.row.Stall && n > m.tries {
		n = m.tries // the response to the second attempt may have stalled too
	}
	if n != m.tries || (err == nil) != m.passes {
		m.t.Errorf("with retries: %d requests, not %d; %v", n, m.tries, err)
	}
	m.checkEffect(key, err == nil || m.row.Done)
}

func checkErr(t *testing.T, err, want error, class string) {
	t.Helper()
	switch {
	case err == nil, want != nil && !errors.Is(err, want), errors.Is(err, objstore.ErrNotFound):
		t.Fatalf("got %v, want %v", err, want)
	case class != "" && objstore.Class(err) != class:
		t.Fatalf("class %q, not %q: %v", objstore.Class(err), class, err)
	}
}

// checkWords checks that the error is a single line that contains the key and the row's Words.
func (m *faultCase) checkWords(err error, key string) {
	m.t.Helper()
	switch m.call.name {
	case "get", "head":
		key = intactKey
	case "list":
		key = "sound/"
	}
	for _, want := range []string{key, m.row.Words} {
		if !strings.Contains(err.Error(), want) {
			m.t.Errorf("%q does not say %q", err, want)
		}
	}
	if strings.Contains(err.Error(), "\n") {
		m.t.Errorf("more than a line: %q", err)
	}
}

// checkEffect checks directly on the server that a change was applied completely or not at all.
func (m *faultCase) checkEffect(key string, happened bool) {
	m.t.Helper()
	info, err := m.direct.Head(m.t.Context(), key)
	there := err == nil
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		m.t.Fatal(err)
	}
	switch m.call.name {
	case "put", "put_if_absent":
		if there && info.CRC64NVME != objstore.BytesBody(content).CRC64NVME {
			m.t.Errorf("a part is there: %+v", info)
		}
	case "delete":
		there = !there
	default:
		return
	}
	if there != happened {
		m.t.Errorf("it has happened: %v, not %v", there, happened)
	}
}

// CheckConditionalPut checks the conditional uploads whose outcome is not settled by one request, for
// example after a lost response. taken sends the server's error for a key that already exists.
func (s Subject) CheckConditionalPut(t *testing.T, taken http.HandlerFunc) {
	p := Start(t, s.Server)
	absent := objstore.PutOptions{IfAbsent: true}
	t.Run("lost_response_on_an_existing_key", func(t *testing.T) {
		st := s.Open(t, p.URL)
		if _, err := st.Put(t.Context(), "taken", objstore.BytesBody([]byte("1")), absent); err != nil {
			t.Fatal(err)
		}
		p.SetFault(Once(s.Put, p.LoseResponse))
		_, err := st.Put(t.Context(), "taken", objstore.BytesBody([]byte("2")), absent)
		if !errors.Is(err, objstore.ErrExists) {
			t.Errorf("%v", err)
		}
	})
	t.Run("taken_by_ourselves", func(t *testing.T) {
		lost := Once(s.Put, p.LoseResponse)
		unknown := Once(s.Head, func(w http.ResponseWriter, _ *http.Request) { Reset(w) })
		p.SetFault(func(w http.ResponseWriter, r *http.Request) bool { return lost(w, r) || unknown(w, r) })
		retrying := objstore.WithRetry(s.Open(t, p.URL), objstore.RetryOptions{Base: time.Millisecond})
		_, err := retrying.Put(t.Context(), "own", objstore.BytesBody([]byte("1")), absent)
		if err != nil || p.Count(s.Put) != 2 {
			t.Errorf("%v after %d requests", err, p.Count(s.Put))
		}
	})
	t.Run("taken_and_gone", func(t *testing.T) {
		p.SetFault(Once(s.Put, taken))
		_, err := s.Open(t, p.URL).Put(t.Context(), "gone", objstore.BytesBody([]byte("1")), absent)
		if !errors.Is(err, objstore.ErrTransient) {
			t.Errorf("%v", err)
		}
		if _, err := s.Open(t, s.Server).Head(t.Context(), "gone"); !errors.Is(err, objstore.ErrNotFound) {
			t.Error(fmt.Errorf("it was stored: %w", err))
		}
	})
}
