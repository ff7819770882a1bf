package attachdir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/metrics/alert"
)

// deniedInterval is the time between the checks of a mount that may not read its mailbox. A denial
// can take several requests. It is shorter than the time for which a command waits.
const deniedInterval = 3 * attachplan.PollInterval

// ListenOptions configure [Mount.Listen].
type ListenOptions struct {
	// Polls is the mount's store without retries.
	Polls *bucket.Bucket
	// Enabled reports whether the mount looks for requests at present.
	Enabled func() bool
	// CheckSource fails unless the mount's settings allow a plan from the store to read a source.
	CheckSource func(attachplan.Source) error
}

// listener serves the requests in the mailbox of the broker's cluster, one at a time.
type listener struct {
	ListenOptions
	mount *Mount

	current string                // the id of the request that is being served, or was served
	end     func(context.Context) // stops serving it, and deletes the response; nil if there is none
	seen    attachplan.Posted     // by the last poll
	changed time.Time             // when seen was first seen
	denied  bool                  // the store has denied the last poll
}

// Listen prepares and discards the plans that `tierfs attach` posts in the store, until ctx ends.
// While there is no request, it sends one GET in each [attachplan.PollInterval].
func (m *Mount) Listen(ctx context.Context, o ListenOptions) {
	l := &listener{ListenOptions: o, mount: m}
	defer l.stop(ctx)
	for {
		l.poll(ctx)
		interval := attachplan.PollInterval
		if l.denied {
			interval = deniedInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// poll makes the mount work on the current request, and on no other.
func (l *listener) poll(ctx context.Context) {
	o := l.mount.opt
	// A directory without a running broker can have the ids of one that runs elsewhere.
	if !l.Enabled() || !o.Volume.Seeder.Attached().BrokerRuns() {
		return
	}
	meta, err := o.Volume.Seeder.Attached().MetaProperties()
	if err != nil {
		return
	}
	cluster, node, err := parseMeta(meta)
	if err != nil {
		return
	}
	box := attachplan.Mailbox{Store: o.Store, Prefix: o.Prefix, Cluster: cluster}
	posted, err := attachplan.Mailbox{Store: l.Polls, Prefix: o.Prefix, Cluster: cluster}.Peek(ctx)
	if err != nil {
		// A denial is no problem of a mount that never attaches, and an outage has its own.
		if errors.Is(err, objstore.ErrAuth) && !l.denied {
			l.denied = true
			o.Log.Info("the store denies access to the attach requests, so `tierfs attach` reaches this mount only through its mount point", "err", err)
		}
		return
	}
	l.denied = false
	if posted != l.seen {
		l.seen = posted
		l.changed = time.Now()
	}
	switch {
	// No clocks are compared here, or one wrong clock would delete the request for all mounts.
	case posted.Revision != "" && time.Since(l.changed) > attachplan.RequestLifetime:
		l.stop(ctx)
		l.changed = time.Now()
		if err := box.Clear(ctx); err != nil {
			o.Log.Info("cannot delete the attach request of a killed command", "err", err)
		}
	case posted.ID == "":
		l.stop(ctx)
	case posted.ID != l.current:
		l.stop(ctx)
		l.start(ctx, box, posted.ID, node)
	}
}

// stop cancels the current request, and waits for its goroutine. The directories stay: the command
// may already have seen them confirmed, so only a request removes them.
func (l *listener) stop(ctx context.Context) {
	if l.end != nil {
		l.end(ctx)
	}
	l.current = ""
	l.end = nil
}

// start reads a request, and serves it in the background.
func (l *listener) start(ctx context.Context, box attachplan.Mailbox, id string, node int32) {
	request, err := box.Request(ctx, id)
	if errors.Is(err, objstore.ErrNotFound) || objstore.Retryable(err) || ctx.Err() != nil {
		return // until the next poll
	}
	l.current = id
	if err == nil {
		err = request.Validate(time.Now())
	}
	o := l.mount.opt
	do := func(context.Context, func(done, total int64)) error { return err }
	if err == nil {
		do = l.workOf(request, node)
	}
	if do == nil {
		return
	}
	r := &responder{Options: o, box: box, id: id, volume: o.Volume.Owner.Identity().Name, node: node}
	serving, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { r.serve(serving, do) })
	l.end = func(ctx context.Context) {
		cancel()
		running.Wait()
		if ctx.Err() == nil {
			_ = box.DeleteResponse(ctx, id, r.volume) // the next command also deletes it
		}
	}
}

// work is what a request asks of a mount.
type work func(ctx context.Context, progress func(done, total int64)) error

// workOf returns the mount's part of a valid request, or nil if it has none.
func (l *listener) workOf(request *attachplan.Request, node int32) work {
	m := l.mount
	if request.Discard != "" {
		return func(ctx context.Context, _ func(done, total int64)) error {
			m.opt.Log.Info("discarding an attach plan at a request from the store", "plan", request.Discard)
			return failureOf(m.Discard(ctx, request.Discard))
		}
	}
	i := slices.IndexFunc(request.Shares, func(s attachplan.Share) bool { return s.Matches(node, m.opt.LogDir) })
	if i < 0 || request.Plan == nil {
		return nil
	}
	return func(ctx context.Context, progress func(done, total int64)) error {
		if err := l.CheckSource(request.Plan.Source); err != nil {
			return err
		}
		m.opt.Log.Info("preparing an attach plan from the store", "plan", request.Plan.ID, "source", request.Plan.Source.Store)
		return failureOf(m.Prepare(ctx, request.Plan, request.Shares[i].Partitions, progress))
	}
}

// failureOf returns an error unless a request has succeeded for all its directories.
func failureOf(result Result, err error) error {
	const maxListed = 5
	errs := []error{err}
	failed := slices.DeleteFunc(result.Partitions, func(o Outcome) bool { return o.Err == nil })
	for _, o := range failed[:min(len(failed), maxListed)] {
		errs = append(errs, fmt.Errorf("%s: %w", o.Name, o.Err))
	}
	if len(failed) > maxListed {
		errs = append(errs, fmt.Errorf("and %d more", len(failed)-maxListed))
	}
	return errors.Join(errs...)
}

// responder writes a mount's responses to one request.
type responder struct {
	Options
	box         attachplan.Mailbox
	id, volume  string
	node        int32
	done, total atomic.Int64
	warned      bool // of a response that could not be written
}

// serve does the work, and responds at intervals until the store has its outcome or ctx ends.
func (r *responder) serve(ctx context.Context, do work) {
	outcome := make(chan error, 1)
	var working sync.WaitGroup
	defer working.Wait()
	working.Go(func() {
		outcome <- do(ctx, func(done, total int64) {
			r.total.Store(total)
			r.done.Store(done)
		})
	})
	response := attachplan.Response{Node: r.node, LogDir: r.LogDir}
	for ctx.Err() == nil {
		if written := r.write(ctx, response); written && response.Finished {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(attachplan.ResponseInterval):
		case err := <-outcome:
			response.Finished = true
			if err != nil && ctx.Err() == nil {
				r.Log.Info("an attach request from the store has failed", "err", err)
				response.Error = human.OneLine(err)
			}
		}
	}
}

func (r *responder) write(ctx context.Context, response attachplan.Response) (ok bool) {
	response.Written = time.Now()
	response.Done = r.done.Load()
	response.Total = r.total.Load()
	err := r.box.Respond(ctx, r.id, r.volume, &response)
	if err != nil && ctx.Err() == nil && !r.warned {
		r.Log.Warn("cannot respond to an attach request; retrying", "err", err, alert.Event())
		r.warned = true
	}
	return err == nil
}
