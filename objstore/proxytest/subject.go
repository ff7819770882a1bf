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

	"github.com/tierfs/tierfs/objstore"
)

// Subject is a backend and its server, to be met with the faults of a network.
type Subject struct {
	Server    string // its origin, such as http://127.0.0.1:9000
	Put, Head string // the methods of the requests that put and look
	// what a 503 without a word comes to where only a look at an object meets it; nil: any error
	// that may pass
	Head503 error
	// Open returns a store in always the same bucket, whose server is reached at an
	// origin, with connections of its own. It can be told how long a body may stall.
	Open func(t testing.TB, origin string) objstore.Store
	// Says refuses as the server does, with a code or reason of its own or without.
	Says func(status int, code string) http.HandlerFunc
}

// Row is a fault that happens once to a request of a call.
type Row struct {
	Name  string
	Do    func(p *Proxy, w http.ResponseWriter, r *http.Request)
	Want  error  // what one try comes to; nil: any error
	Class string // of that; "": any
	Ops   string // the calls to which it can happen, with spaces; "": all
	Words string // what the error has to say, too
	Done  bool   // the server did what was asked for, and the client does not know
	Slow  bool   // nothing but the try's time ends it
	Stall bool   // the body's watchdog ends it
}

// Refusal is a row for what the server itself says, by status and code.
func (s Subject) Refusal(status int, code string, want error, class, ops string) Row {
	return Row{Name: fmt.Sprint(status, "_", code), Do: Doing(s.Says(status, code)), Want: want, Class: class, Ops: ops}
}

const (
	sound = "sound/k" // holds content
	stall = 300 * time.Millisecond
	// limit is the time of a try that nothing else ends. A server that does not get as far as the
	// fault by then, because the machine is busy, is given more.
	limit = 150 * time.Millisecond
)

// content is what faults on a range are made of: of 100,000 bytes 1,000 at 10 are asked
// for.
var content = bytes.Repeat([]byte("0123456789"), 10_000)

// call is one of each kind, which looks at its result; its key is for changes.
type call struct {
	name string
	run  func(ctx context.Context, s objstore.Store, key string) error
}

var calls = []call{
	{"put", func(ctx context.Context, s objstore.Store, key string) error {
		return s.Put(ctx, key, objstore.BytesBody(content), objstore.PutOptions{})
	}},
	{"put_if_absent", func(ctx context.Context, s objstore.Store, key string) error {
		return s.Put(ctx, key, objstore.BytesBody(content), objstore.PutOptions{IfAbsent: true})
	}},
	{"get", func(ctx context.Context, s objstore.Store, _ string) error {
		r, err := s.GetRange(ctx, sound, 10, 1000)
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
		info, err := s.Head(ctx, sound)
		if err == nil && (info.Size != int64(len(content)) || info.CRC64NVME != objstore.BytesBody(content).CRC64NVME) {
			return errors.New("another object")
		}
		return err
	}},
	{"list", func(ctx context.Context, s objstore.Store, _ string) error {
		page, err := s.List(ctx, "sound/", "")
		if err == nil && (len(page.Objects) != 1 || page.Objects[0].Key != sound || page.More) {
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

// CheckFaults makes every kind of call meet every fault, those of more, too: what a try
// comes to, with how many requests, what the server holds afterwards, and the same with
// retries.
func (s Subject) CheckFaults(t *testing.T, more ...Row) {
	elsewhere := Start(t, s.Server)
	t.Cleanup(func() { // when the subtests are over
		if n := elsewhere.Connections(); n > 0 {
			t.Errorf("%d connections to where an answer pointed", n)
		}
	})
	direct := s.Open(t, s.Server)
	if err := direct.Put(t.Context(), sound, objstore.BytesBody(content), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	closed := s.Open(t, "http://"+ClosedPort(t))
	for _, c := range calls {
		t.Run("refused/"+c.name, func(t *testing.T) { checkErr(t, c.run(t.Context(), closed, sound), objstore.ErrTransient, "retry") })
	}
	for _, row := range append(s.rows(elsewhere.URL), more...) {
		for _, c := range calls {
			if row.Ops != "" && !strings.Contains(" "+row.Ops+" ", " "+c.name+" ") {
				continue
			}
			t.Run(row.Name+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				m := &meeting{Subject: s, t: t, p: Start(t, s.Server), direct: direct, row: row, call: c, limit: limit}
				m.once()
				m.retried()
			})
		}
	}
}

// meeting is one call that meets one fault.
type meeting struct {
	Subject
	t      *testing.T
	p      *Proxy
	direct objstore.Store
	row    Row
	call   call
	limit  time.Duration // of a try, if the row is slow
	passes bool          // the call is worth another try, or needs none
	tries  int           // with retries
}

// begin makes the fault ready for a call with a key.
func (m *meeting) begin(key string) objstore.Store {
	m.t.Helper()
	if m.call.name == "delete" {
		if err := m.direct.Put(m.t.Context(), key, objstore.BytesBody(nil), objstore.PutOptions{}); err != nil {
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

func (m *meeting) key(suffix string) string {
	return m.row.Name + "/" + m.call.name + "/" + suffix
}

// once makes the call with one try.
func (m *meeting) once() {
	m.t.Helper()
	key := m.key("once")
	err := m.call.run(m.t.Context(), m.begin(key), key)
	for m.row.Slow && !m.p.hung.Load() {
		m.limit *= 2
		m.p = Start(m.t, m.Server) // what is still under way to the other meets nobody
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
	m.passes, m.tries = err == nil || objstore.Retryable(err), 1
	if err != nil && m.passes && !m.row.Slow {
		m.tries = 2
	}
}

// retried makes it with retries, or once more where that alone would take the time of a
// try.
func (m *meeting) retried() {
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
		n = m.tries // the answer to the second try may have come slowly, too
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

// checkWords looks whether an error says in one line what it is about.
func (m *meeting) checkWords(err error, key string) {
	m.t.Helper()
	switch m.call.name {
	case "get", "head":
		key = sound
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

// checkEffect looks at the server itself whether all of a change has happened, or nothing.
func (m *meeting) checkEffect(key string, happened bool) {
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

// CheckTaken checks what an upload comes to whose answer was lost where that does not
// settle it. taken is how the server says that the key is another object's.
func (s Subject) CheckTaken(t *testing.T, taken http.HandlerFunc) {
	p := Start(t, s.Server)
	absent := objstore.PutOptions{IfAbsent: true}
	t.Run("lost_answer_on_a_taken_key", func(t *testing.T) {
		st := s.Open(t, p.URL)
		if err := st.Put(t.Context(), "taken", objstore.BytesBody([]byte("1")), absent); err != nil {
			t.Fatal(err)
		}
		p.SetFault(Once(s.Put, p.LoseAnswer))
		if err := st.Put(t.Context(), "taken", objstore.BytesBody([]byte("2")), absent); !errors.Is(err, objstore.ErrExists) {
			t.Errorf("%v", err)
		}
	})
	t.Run("taken_by_ourselves", func(t *testing.T) {
		lost, unknown := Once(s.Put, p.LoseAnswer), Once(s.Head, func(w http.ResponseWriter, _ *http.Request) { Reset(w) })
		p.SetFault(func(w http.ResponseWriter, r *http.Request) bool { return lost(w, r) || unknown(w, r) })
		retrying := objstore.WithRetry(s.Open(t, p.URL), objstore.RetryOptions{Base: time.Millisecond})
		if err := retrying.Put(t.Context(), "own", objstore.BytesBody([]byte("1")), absent); err != nil || p.Count(s.Put) != 2 {
			t.Errorf("%v after %d requests", err, p.Count(s.Put))
		}
	})
	t.Run("taken_and_gone", func(t *testing.T) {
		p.SetFault(Once(s.Put, taken))
		if err := s.Open(t, p.URL).Put(t.Context(), "gone", objstore.BytesBody([]byte("1")), absent); !errors.Is(err, objstore.ErrTransient) {
			t.Errorf("%v", err)
		}
		if _, err := s.Open(t, s.Server).Head(t.Context(), "gone"); !errors.Is(err, objstore.ErrNotFound) {
			t.Error(fmt.Errorf("it was stored: %w", err))
		}
	})
}
