package proxytest

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// FromHandler adapts a handler for use as Row.Do.
func FromHandler(f http.HandlerFunc) func(*Proxy, http.ResponseWriter, *http.Request) {
	return func(_ *Proxy, w http.ResponseWriter, r *http.Request) { f(w, r) }
}

const puts = "put put_if_absent"

// rows returns the faults that can affect any HTTP backend.
func (s Subject) rows(elsewhere string) []Row {
	refuses := func(status int) func(*Proxy, http.ResponseWriter, *http.Request) {
		return FromHandler(s.Says(status, ""))
	}
	points := func(status int) func(*Proxy, http.ResponseWriter, *http.Request) {
		return func(_ *Proxy, w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", elsewhere+r.URL.RequestURI())
			s.Says(status, "")(w, r)
		}
	}
	transient, throttled := objstore.ErrTransient, objstore.ErrThrottled
	rows := []Row{
		{Name: "reset", Do: resetAfter(0), Want: transient, Class: "retry"},
		{Name: "reset_at_the_first_byte", Do: resetAfter(1), Want: transient, Class: "retry", Ops: puts},
		{Name: "reset_half_way", Do: resetAfter(int64(len(content)) / 2), Want: transient, Class: "retry", Ops: puts},
		{Name: "reset_at_the_end", Do: resetAfter(1 << 30), Want: transient, Class: "retry", Ops: puts},
		{Name: "response_ends_at_the_first_byte", Do: respondUpTo(func(int) int { return 1 }, false), Class: "retry", Done: true},
		{Name: "response_ends_half_way", Do: respondUpTo(func(n int) int { return n / 2 }, false), Class: "retry", Done: true},
		{Name: "response_ends_at_the_last_byte", Do: respondUpTo(func(n int) int { return n - 1 }, false), Class: "retry", Done: true},
		{Name: "response_is_reset_half_way", Do: respondUpTo(func(n int) int { return n / 2 }, true), Class: "retry", Done: true},
		{Name: "lost_response", Do: (*Proxy).LoseResponse, Want: transient, Class: "retry", Done: true},
		{Name: "hang", Do: hang, Want: transient, Class: "retry", Slow: true},
		{Name: "hang_after_the_head", Do: hangAfter(200, "", 1000, nil), Want: transient, Class: "retry", Slow: true, Ops: "list"},
		{Name: "stall", Do: hangAfter(206, "bytes 10-1009/100000", 1000, nil), Want: transient, Class: "retry", Stall: true, Ops: "get"},
		{Name: "stall_half_way", Do: hangAfter(206, "bytes 10-1009/100000", 1000, content[10:500]), Want: transient, Class: "retry", Stall: true, Ops: "get"},
		{Name: "trickle", Do: trickle, Want: transient, Class: "retry", Slow: true, Done: true},
		{Name: "408", Do: refuses(408), Want: transient, Class: "retry"},
		{Name: "429", Do: refuses(429), Want: throttled, Class: "retry"},
		{Name: "500", Do: refuses(500), Want: transient, Class: "retry"},
		{Name: "502", Do: refuses(502), Want: transient, Class: "retry"},
		{Name: "502_page", Do: FromHandler(Respond(502, "", 13, []byte("<html></html>"))), Want: transient, Class: "retry"},
		{Name: "503", Do: refuses(503), Want: transient, Class: "retry", Ops: "put put_if_absent get list delete"},
		{Name: "503", Do: refuses(503), Want: s.Head503, Class: "retry", Ops: "head"},
		{Name: "504", Do: refuses(504), Want: transient, Class: "retry"},
		{Name: "301", Do: points(301), Want: objstore.ErrConfig, Class: "fail"},
		{Name: "307", Do: points(307), Want: objstore.ErrConfig, Class: "fail"},
		{Name: "400", Do: refuses(400), Class: "fail"},
		{Name: "401", Do: refuses(401), Want: objstore.ErrAuth, Class: "auth"},
		{Name: "403", Do: refuses(403), Want: objstore.ErrAuth, Class: "auth"},
		{Name: "413", Do: refuses(413), Want: objstore.ErrTooLarge, Class: "fail"},
		{Name: "501", Do: refuses(501), Want: objstore.ErrUnsupported, Class: "unsupported"},
		{Name: "200_document", Do: refuses(200)},
		{Name: "200_page", Do: FromHandler(Respond(200, "", 13, []byte("<html></html>")))},
	}
	return append(rows, rangeRows()...)
}

// rangeRows returns responses to a ranged GET that do not contain the requested range.
func rangeRows() []Row {
	rows := []Row{
		{Name: "ended_early", Do: FromHandler(EndsEarly("Content-Length: 1000\r\n", content[10:500])), Want: objstore.ErrShort, Class: "retry"},
		{Name: "ended_early_without_length", Do: FromHandler(EndsEarly("Connection: close\r\n", content[10:500])), Want: objstore.ErrShort, Class: "retry"},
		{Name: "truncated", Do: FromHandler(Respond(206, "bytes 10-1009/100000", 1000, content[10:500])), Class: "retry"},
		{Name: "truncated_error", Do: FromHandler(Respond(500, "", 1000, []byte("<Error>"))), Want: objstore.ErrTransient, Class: "retry"},
		{Name: "whole_object", Do: FromHandler(Respond(200, "", 100_000, content)), Want: objstore.ErrUnsupported, Class: "unsupported"},
		{Name: "nothing", Do: FromHandler(Respond(200, "", 0, nil)), Want: objstore.ErrUnsupported, Class: "unsupported"},
		{Name: "no_content_range", Do: FromHandler(Respond(206, "", 1000, content[10:1010])), Want: objstore.ErrTransient, Class: "retry"},
		{Name: "another_range", Do: FromHandler(Respond(206, "bytes 0-999/100000", 1000, content[:1000])), Want: objstore.ErrTransient, Class: "retry"},
		{Name: "shorter_range", Do: FromHandler(Respond(206, "bytes 10-508/100000", 499, content[10:509])), Want: objstore.ErrTransient, Class: "retry"},
		{Name: "another_length", Do: FromHandler(Respond(206, "bytes 10-1009/100000", 999, content[10:1009])), Want: objstore.ErrTransient, Class: "retry"},
		{Name: "end_of_the_object", Do: FromHandler(Respond(206, "bytes 10-508/509", 499, content[10:509])), Want: objstore.ErrRange, Class: "fail"},
	}
	for i := range rows {
		rows[i].Ops = "get"
	}
	return rows
}

// resetAfter returns a fault that reads up to n bytes of the request body and resets the
// connection.
func resetAfter(n int64) func(*Proxy, http.ResponseWriter, *http.Request) {
	return func(_ *Proxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, n) // the body may be shorter
		Reset(w)
	}
}

// served forwards the request. It returns the server's response in wire format, and the hijacked
// client connection.
func (p *Proxy) served(w http.ResponseWriter, r *http.Request) (response []byte, c net.Conn, err error) {
	rec := httptest.NewRecorder()
	p.forward.ServeHTTP(rec, r)
	resp := rec.Result()
	if r.Method != http.MethodHead {
		resp.ContentLength = int64(rec.Body.Len())
	}
	if response, err = httputil.DumpResponse(resp, r.Method != http.MethodHead); err != nil {
		return nil, nil, err
	}
	c, _, err = http.NewResponseController(w).Hijack()
	return response, c, err
}

// respondUpTo returns a fault that forwards the request, sends as many bytes of the response as upTo
// returns, and then closes or resets the connection.
func respondUpTo(upTo func(length int) int, reset bool) func(*Proxy, http.ResponseWriter, *http.Request) {
	return func(p *Proxy, w http.ResponseWriter, r *http.Request) {
		response, c, err := p.served(w, r)
		if err != nil {
			return
		}
		_, _ = c.Write(response[:upTo(len(response))]) // the client may be gone
		if tcp, ok := c.(*net.TCPConn); ok && reset {
			tcp.SetLinger(0)
		}
		c.Close()
	}
}

// trickle forwards the request, and sends the response byte by byte without ever completing it.
func trickle(p *Proxy, w http.ResponseWriter, r *http.Request) {
	response, c, err := p.served(w, r)
	if err != nil {
		return
	}
	defer c.Close()
	p.hung.Store(true)
	tick := time.NewTicker(limit / 10)
	defer tick.Stop()
	for i := range len(response) - 1 {
		if _, err := c.Write(response[i : i+1]); err != nil {
			return
		}
		<-tick.C
	}
	_, _ = io.Copy(io.Discard, c) // until the client disconnects
}

// hang reads the request and never responds.
func hang(p *Proxy, w http.ResponseWriter, r *http.Request) {
	p.hung.Store(true)
	Hang(w, r)
}

// hangAfter returns a fault that sends the response headers and part of the body, and then hangs.
func hangAfter(status int, contentRange string, length int, send []byte) func(*Proxy, http.ResponseWriter, *http.Request) {
	return func(p *Proxy, w http.ResponseWriter, r *http.Request) {
		if contentRange != "" {
			w.Header().Set("Content-Range", contentRange)
		}
		w.Header().Set("Content-Length", fmt.Sprint(length))
		w.WriteHeader(status)
		_, _ = w.Write(send) // the client may be gone
		_ = http.NewResponseController(w).Flush()
		hang(p, w, r)
	}
}
