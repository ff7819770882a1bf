package disaster

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
	"github.com/tierfs/tierfs/upload/backup"
)

const (
	// smallPack is the size in bytes at which a pack is full, so that most rounds have several.
	smallPack = 300
	// packFailureInterval keeps the failed rounds rare enough for backupBound.
	packFailureInterval = 2 * backupBound
)

// reordering delays and fails the PUTs of segments and packs in one seed. Events are two seconds
// apart, so brokers stop, truncate their logs and lose their disks while these PUTs are in flight.
type reordering struct {
	counts *reorderCounts

	mu         sync.Mutex // guards the fields below and the PUTs
	inFlight   []*slowPut
	packFailed time.Time
}

// slowPut is a PUT in flight.
type slowPut struct {
	sequence  string // the broker's packs, or its segments of one partition
	key       string // ascends within the sequence
	overtaken bool   // a later PUT of the sequence has succeeded
}

// reorderCounts counts the states that the seeds of a test have reached.
type reorderCounts struct {
	segments, packs overtakenCounts
	endedLogs       atomic.Int64 // recoveries that ended a log at an unfinished upload
}

// overtakenCounts counts how the PUTs ended that a later one had overtaken.
type overtakenCounts struct{ stored, failed, canceled atomic.Int64 }

// configure reorders the PUTs of a seed. The odd seeds have the backup.
func (c *reorderCounts) configure(w *world) {
	w.reordering = &reordering{counts: c}
	w.backup = w.seed%2 == 1
}

// admitPut blocks until a PUT may reach the store, or returns the error with which it fails.
func (c client) admitPut(ctx context.Context, key string, body objstore.Body) error {
	w := c.user.w
	w.scheduler.admit(ctx, "put", key)
	r := w.reordering
	loop, scheduled := ctx.Value(loopKey{}).(string)
	isPack := strings.HasPrefix(path.Base(key), "pack-")
	hasRecords := isPack || path.Ext(key) == ".log"
	if r == nil || !scheduled || !hasRecords {
		return nil
	}
	counts := &r.counts.segments
	delays := []time.Duration{0, 0, 0, 1, 5, 25}
	if isPack {
		counts = &r.counts.packs
		delays = []time.Duration{0, 0, 1, 5}
	}
	hash := bubble.Hash(w.seed, time.Now().UnixNano(), loop, bubble.WithoutIDs(key), body.Size) >> 32
	put := r.begin(fmt.Sprint(loop, path.Dir(path.Dir(key))), key)
	select {
	case <-time.After(delays[hash%uint64(len(delays))] * time.Second):
	case <-ctx.Done():
	}
	w.scheduler.admit(ctx, "put", key)

	r.mu.Lock()
	defer r.mu.Unlock()
	mayFail := !isPack || time.Since(r.packFailed) > packFailureInterval
	switch {
	case ctx.Err() != nil:
		r.end(put, &counts.canceled)
		return ctx.Err()
	case mayFail && hash%7 == 0:
		if isPack {
			r.packFailed = time.Now()
		}
		r.end(put, &counts.failed)
		return objstore.ErrTransient
	}
	r.end(put, &counts.stored)
	for _, other := range r.inFlight {
		if other.sequence == put.sequence && other.key < key {
			other.overtaken = true
		}
	}
	return nil
}

func (r *reordering) begin(sequence, key string) *slowPut {
	r.mu.Lock()
	defer r.mu.Unlock()
	put := &slowPut{sequence: sequence, key: key}
	r.inFlight = append(r.inFlight, put)
	return put
}

// end removes a PUT, and counts it if it was overtaken. The caller holds r.mu.
func (r *reordering) end(put *slowPut, count *atomic.Int64) {
	r.inFlight = slices.DeleteFunc(r.inFlight, func(other *slowPut) bool { return other == put })
	if put.overtaken {
		count.Add(1)
	}
}

// observedVolume notes which state of the broker each round of the backup reads.
type observedVolume struct {
	*backup.Tiered
	broker *broker
}

func (v observedVolume) Logs() ([]backup.Log, error) {
	v.broker.roundState.Store(v.broker.state.Load())
	return v.Tiered.Logs()
}

// isUnfinished reports whether the command has ended a log at an unfinished upload.
func (r report) isUnfinished() bool { return strings.Contains(r.text, "whose upload had not finished") }

// judgeUnfinished checks that no segment which a manifest names passes for an unfinished upload. It
// also checks that a single broker's unfinished uploads do not pass for a loss.
func (j *judge) judgeUnfinished(e *evidence, log *recoveredLog) {
	w := j.w
	single := len(w.brokers) == 1 && w.brokers[0].restored.IsZero()
	noLoss := w.reordering != nil && single && !w.bucket.damaged && j.policy != keepGaps
	for _, r := range filter(j.reports, func(r report) bool { return r.partition == e.p.name }) {
		if r.loss && noLoss && r.from > e.p.everDeleted() {
			j.fault(falseFinding, e, log, "%s", r.text)
		}
		if !r.isUnfinished() {
			continue
		}
		if !e.misled && slices.ContainsFunc(e.named, func(s segment) bool { return s.covers(r.from) }) {
			j.fault(unacceptedLoss, e, log, "a manifest names offset %d", r.from)
		}
		if w.reordering != nil {
			w.reordering.counts.endedLogs.Add(1)
		}
	}
}
