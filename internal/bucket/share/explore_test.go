package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// explorer runs the real steps of several volumes through every interleaving of their store calls,
// with crashes between any two calls. It searches depth first, and skips states that it has already
// visited.
type explorer struct {
	seen   map[xxh3.Uint128]bool // true while the state's successors are being explored
	losses bool                  // only data loss counts as a failure
	path   []event               // the events that led to the current state
	failed error                 // the first violation, with the events that led to it
}

// explore visits all states that are reachable from w.
func (e *explorer) explore(w *world) {
	if e.failed != nil {
		return
	}
	key := w.key()
	if within, met := e.seen[key]; met {
		if within && !e.losses {
			e.fail("it goes round in circles")
		}
		return
	}
	e.seen[key] = true
	defer func() { e.seen[key] = false }()
	if lost := w.lost(); lost != "" {
		e.fail(lost)
		return
	}
	ended := true
	w.next(func(ev event, after *world) {
		ended = false
		e.path = append(e.path, ev)
		e.explore(after)
		e.path = e.path[:len(e.path)-1]
	})
	if left := w.left(); ended && !e.losses && len(left) > 0 {
		e.fail("all volumes have released it, but left " + short(left...))
	}
}

func (e *explorer) fail(what string) {
	var b strings.Builder
	for _, ev := range e.path {
		fmt.Fprintf(&b, "\n\t%v", ev)
	}
	e.failed = errors.New(what + " after" + b.String())
}

// response is the result of a store call.
type response struct {
	page objstore.Page
	info objstore.Info
	err  error
}

// errParked is returned by calls that must wait for a later turn. The caller's result is then
// discarded.
var errParked = errors.New("parked")

// turn is a store that executes one new call. It replays the responses to the calls from earlier
// turns, so that a function that is run again reaches the point where it stopped.
type turn struct {
	store     *sim.Store
	responses []response
	full      bool // see rules
	next      int
	taken     string // the call that was executed
	key       string // the key of that call
	parked    string // the next call, with the suffix of its key; "" if the function has returned
}

func (t *turn) call(name, key string, do func() response) response {
	if t.next < len(t.responses) {
		t.next++
		return t.responses[t.next-1]
	}
	if t.taken != "" {
		if t.parked == "" {
			t.parked = name + path.Ext(key)
		}
		return response{err: errParked}
	}
	t.taken, t.key = name, key
	a := do()
	t.responses = append(slices.Clip(t.responses), a)
	t.next++
	return a
}

func (t *turn) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if t.full && strings.HasSuffix(key, bucket.NoticeSuffix) {
		return objstore.PutResult{}, objstore.ErrFull
	}
	return objstore.PutResult{}, t.call("put", key, func() response { return response{err: storetest.ErrOf(t.store.Put(ctx, key, body, opts))} }).err
}

func (t *turn) Delete(ctx context.Context, keys ...string) error {
	return t.call("delete", keys[0], func() response { return response{err: t.store.Delete(ctx, keys...)} }).err
}

func (t *turn) Head(ctx context.Context, key string) (objstore.Info, error) {
	a := t.call("head", key, func() response {
		info, err := t.store.Head(ctx, key)
		return response{info: info, err: err}
	})
	return a.info, a.err
}

func (t *turn) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	a := t.call("list", prefix, func() response {
		page, err := t.store.List(ctx, prefix, after, opts)
		return response{page: page, err: err}
	})
	return a.page, a.err
}

func (t *turn) GetRange(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, objstore.ErrUnsupported
}

// short abbreviates keys to the parts that differ in these tests.
func short(keys ...string) string {
	var b strings.Builder
	for _, key := range keys {
		b.WriteString(strings.TrimPrefix(key, string(folder)+"/"))
		b.WriteByte(' ')
	}
	return b.String()
}

// explore visits every state that the rules allow. It returns the number of states and the first
// failure.
func explore(r rules) (states int, failed error) {
	e := &explorer{seen: map[xxh3.Uint128]bool{}, losses: r.wrong()}
	e.explore(newExplored(r))
	return len(e.seen), e.failed
}
