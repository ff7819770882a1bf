package sim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Faults describes the faults to inject between a client and a store. Faults occur at fixed times
// or at random, and are reproducible for the same seed and order of calls. The zero value injects
// no faults. Probabilities range from 0 to 1.
type Faults struct {
	Seed           uint64
	Latency        time.Duration // each call takes 0.5 to 1.5 times this long
	BytesPerSecond int64         // per body, in either direction; 0 means unlimited
	Throttled      float64       // probability that a call fails with ErrThrottled and has no effect
	Lost           float64       // probability that a Put or Delete takes effect but returns ErrTransient
	Cut            float64       // probability that the body of a GetRange ends early with ErrTransient
	Flipped        float64       // probability that the body of a GetRange has a flipped bit
	Stale          time.Duration // listings lag behind by this long
	Skew           time.Duration // the store's clock is ahead by this long
	Outages        []Outage      // periods in which every call fails with ErrTransient
}

// Outage is a period in which the store is unreachable, measured from the call of WithFaults.
type Outage struct{ From, Until time.Duration }

// WithFaults wraps s and injects the faults of w, starting now. Stale listings include only the changes
// that were made through the wrapper.
func WithFaults(s objstore.Store, w Faults) objstore.Store {
	return &faulty{
		s: s, w: w, began: time.Now(), random: rand.New(rand.NewPCG(w.Seed, 0)), changes: map[string][]change{},
	}
}

type faulty struct {
	s     objstore.Store
	w     Faults
	began time.Time

	mu      sync.Mutex // guards the fields below
	random  *rand.Rand
	changes map[string][]change // by key, oldest first
}

// change records a Put or a Delete of a key.
type change struct {
	at   time.Time
	info *objstore.Info // nil for a Delete
}

// chance returns true with probability p.
func (e *faulty) chance(p float64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return p > 0 && e.random.Float64() < p
}

// randomBelow returns a random number from 0 to n-1.
func (e *faulty) randomBelow(n int64) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.random.Int64N(n)
}

func (e *faulty) enter(ctx context.Context, call string) error {
	if e.w.Latency > 0 {
		if !clock.Sleep(ctx, e.w.Latency/2+time.Duration(e.randomBelow(int64(e.w.Latency)+1))) {
			return fmt.Errorf("%s: %w", call, context.Cause(ctx))
		}
	}
	since := time.Since(e.began)
	if slices.ContainsFunc(e.w.Outages, func(o Outage) bool { return o.From <= since && since < o.Until }) {
		return fmt.Errorf("%s: %w: outage", call, objstore.ErrTransient)
	}
	if e.chance(e.w.Throttled) {
		return fmt.Errorf("%s: %w", call, objstore.ErrThrottled)
	}
	return nil
}

// transfer waits for the transfer time of n bytes.
func (e *faulty) transfer(ctx context.Context, n int64) error {
	if e.w.BytesPerSecond == 0 {
		return nil
	}
	clock.Sleep(ctx, time.Duration(float64(n)/float64(e.w.BytesPerSecond)*float64(time.Second)))
	return context.Cause(ctx)
}

func (e *faulty) respond(call string) error {
	if e.chance(e.w.Lost) {
		return fmt.Errorf("%s: %w: the response was lost", call, objstore.ErrTransient)
	}
	return nil
}

func (e *faulty) changed(key string, info *objstore.Info) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.changes[key] = append(e.changes[key], change{time.Now(), info})
}

// Put implements objstore.Store.
func (e *faulty) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if err := e.enter(ctx, "put "+key); err != nil {
		return objstore.PutResult{}, err
	}
	if err := e.transfer(ctx, body.Size); err != nil {
		return objstore.PutResult{}, fmt.Errorf("put %s: %w", key, err)
	}
	result, err := e.s.Put(ctx, key, body, opts)
	if err != nil {
		return result, err
	}
	e.changed(key, &objstore.Info{Key: key, Size: body.Size, Modified: time.Now()})
	return result, e.respond("put " + key)
}

// Head implements objstore.Store.
func (e *faulty) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := e.enter(ctx, "head "+key); err != nil {
		return objstore.Info{}, err
	}
	info, err := e.s.Head(ctx, key)
	info.Modified = info.Modified.Add(e.w.Skew)
	return info, err
}

// Delete implements objstore.Store.
func (e *faulty) Delete(ctx context.Context, keys ...string) error {
	if err := e.enter(ctx, "delete"); err != nil {
		return err
	}
	if err := e.s.Delete(ctx, keys...); err != nil {
		return err
	}
	for _, key := range keys {
		e.changed(key, nil)
	}
	return e.respond("delete")
}

// List implements objstore.Store.
func (e *faulty) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if err := e.enter(ctx, "list "+prefix); err != nil {
		return objstore.Page{}, err
	}
	if e.w.Stale > 0 {
		return e.listAt(prefix, after, time.Now().Add(-e.w.Stale)), nil
	}
	page, err := e.s.List(ctx, prefix, after, opts)
	for i := range page.Objects {
		page.Objects[i].Modified = page.Objects[i].Modified.Add(e.w.Skew)
	}
	return page, err
}

// listAt returns a listing of the objects that existed at the time then.
func (e *faulty) listAt(prefix, after string, then time.Time) (page objstore.Page) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var listed []objstore.Info
	for key, changes := range e.changes {
		var info *objstore.Info
		for _, c := range changes {
			if !c.at.After(then) {
				info = c.info
			}
		}
		if info != nil && key > after && strings.HasPrefix(key, prefix) {
			o := *info
			o.Modified = o.Modified.Add(e.w.Skew)
			listed = append(listed, o)
		}
	}
	slices.SortFunc(listed, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	page.More = len(listed) > objstore.PageSize
	page.Objects = listed[:min(len(listed), objstore.PageSize)]
	return page
}

// GetRange implements objstore.Store.
func (e *faulty) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := e.enter(ctx, "get "+key); err != nil {
		return nil, err
	}
	r, err := e.s.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	b := &faultyBody{ReadCloser: r, e: e, ctx: ctx, key: key, cut: -1, flip: -1}
	if e.chance(e.w.Cut) {
		b.cut = e.randomBelow(n)
	}
	if e.chance(e.w.Flipped) {
		b.flip = e.randomBelow(n)
	}
	return b, nil
}

// faultyBody is the body of a GetRange.
type faultyBody struct {
	io.ReadCloser
	e         *faulty
	ctx       context.Context
	key       string
	at        int64
	cut, flip int64 // positions of the faults, or -1
}

// Read implements io.Reader.
func (b *faultyBody) Read(p []byte) (int, error) {
	if b.cut >= 0 {
		if b.at == b.cut {
			return 0, fmt.Errorf("get %s: %w: the connection broke", b.key, objstore.ErrTransient)
		}
		p = p[:min(int64(len(p)), b.cut-b.at)]
	}
	n, err := b.ReadCloser.Read(p)
	if at := b.flip - b.at; b.flip >= 0 && at >= 0 && at < int64(n) {
		p[at] ^= 1
	}
	b.at += int64(n)
	if terr := b.e.transfer(b.ctx, int64(n)); terr != nil {
		return n, fmt.Errorf("get %s: %w", b.key, terr)
	}
	return n, err
}
