package evict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// brokerReadsInterval is the interval between two checks of KeepBrokerReadsLocal.
	brokerReadsInterval = time.Minute
	// RehydrationBackoffMax is the longest delay before the rehydration of internal topics is retried.
	RehydrationBackoffMax = 15 * time.Minute
)

// KeepBrokerReadsLocal downloads the remote data that the broker itself reads at startup or in an
// append. An eviction leaves such data on the disk, but a restore, a seeding and earlier versions
// do not.
func (e *Evictor) KeepBrokerReadsLocal(ctx context.Context) {
	if e.Volume.Scanner.Wait(ctx) != nil {
		return
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	var rehydrationErr error
	var nextRehydration time.Time
	for failures := 0; ; {
		err := e.updateStartFiles(ctx)
		if !e.Gate.Paused() && !time.Now().Before(nextRehydration) {
			rehydrationErr = e.rehydrateInternalTopics(ctx)
			if rehydrationErr != nil {
				nextRehydration = time.Now().Add(clock.Backoff(brokerReadsInterval, RehydrationBackoffMax, failures))
				failures++
			}
		}
		if ctx.Err() != nil {
			return
		}
		e.setBrokerReadsError(cmp.Or(err, rehydrationErr))
		if !clock.Sleep(ctx, brokerReadsInterval) {
			return
		}
	}
}

// setBrokerReadsError records the result of a check, and logs the first of a series of failures.
func (e *Evictor) setBrokerReadsError(err error) {
	e.mu.Lock()
	before := e.brokerReadsErr
	e.brokerReadsErr = err
	e.mu.Unlock()
	if err != nil && before == nil {
		e.Log.Warn("cannot download data that the broker reads at startup; retrying", "err", err)
	}
}

// BrokerReadsError returns why data that the broker reads at startup is still remote, or nil.
func (e *Evictor) BrokerReadsError() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.brokerReadsErr
}

// updateStartFiles updates the start files of all partitions, and returns the first error.
func (e *Evictor) updateStartFiles(ctx context.Context) (first error) {
	pass := e.pass()
	for _, p := range e.Volume.Table.Partitions() {
		if p.Reason() == layout.Deleted || !pass.readBounds() { // the evictor reports unreadable checkpoints
			continue
		}
		err := e.Volume.Transfers.UpdateStartFiles(ctx, p, pass.bounds)
		if !errors.Is(err, unix.ESTALE) { // the broker has removed the directory
			first = cmp.Or(first, err)
		}
	}
	return first
}

// rehydrateInternalTopics rehydrates the remote segments of the topics that are never evicted
// because the broker reads them.
func (e *Evictor) rehydrateInternalTopics(ctx context.Context) error {
	topics := map[string]bool{}
	for _, p := range e.Volume.Table.Partitions() {
		if p.ReasonLocal() != layout.InternalTopic {
			continue
		}
		for _, s := range p.Segments() {
			if s.CountsAsUploaded() && !local(s) {
				topics[p.Name().Topic] = true
			}
		}
	}
	if len(topics) == 0 {
		return nil
	}
	result, err := e.Rehydrate(ctx, RehydrateOptions{Topics: func(topic string) bool { return topics[topic] }})
	if err == nil && len(result.Stayed) > 0 {
		err = fmt.Errorf("some segments stay remote: %s", slices.Sorted(maps.Keys(result.Stayed)))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", strings.Join(slices.Sorted(maps.Keys(topics)), ", "), err)
	}
	return nil
}
