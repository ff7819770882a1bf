package evict

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

const (
	// StallTimeout is how long EvictNow waits for a partition that makes no progress. Progress is
	// an upload, an eviction, or the transfer of any bytes to the store.
	StallTimeout = 2 * time.Minute
	// NoticeInterval is how long EvictNow waits without progress before it reports the reason for
	// the wait, and the time between two such notices.
	NoticeInterval = 15 * time.Second
)

// ErrStalled is the error of a command that has stopped waiting.
var ErrStalled = errors.New("no progress")

// MayBeBadLuck reports whether EvictNow waits for another try after failures that span the given
// time. It waits for as long as the status reports neither an outage nor failing uploads.
func (e *Evictor) MayBeBadLuck(err error, failing time.Duration) bool {
	_, unreachable := e.Unreachable()
	return objstore.Retryable(err) && !unreachable && failing < loop.StalledAfter
}

// retriesEviction reports whether a target's next eviction is tried again after a failure.
func (r *request) retriesEviction(t *target, err error) bool {
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
	}
	return r.e.MayBeBadLuck(err, time.Since(t.failingSince))
}

// awaitScan waits until all directories are read, for as long as that makes progress.
func (e *Evictor) awaitScan(ctx context.Context) error {
	for {
		unread := e.Volume.Scanner.Remaining()
		try, cancel := context.WithTimeout(ctx, StallTimeout)
		err := e.Volume.Scanner.Wait(try)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		if e.Volume.Scanner.Remaining() == unread {
			return fmt.Errorf("%w: %s still not scanned after %v; see the mount's log for the cause",
				ErrStalled, english.Plural(unread, "directory is", "directories are"), StallTimeout)
		}
	}
}

// abandonStalled abandons a target that makes no progress, and reports whether it did so. Until
// then, it tells the caller of EvictNow what the target is waiting for.
func (r *request) abandonStalled(t *target) bool {
	lost := r.e.losses.repeatedSince(t.p, r.began)
	if !lost && time.Since(t.progressed) < NoticeInterval {
		return false
	}
	wait := r.e.uploads.WaitOf(t.p)
	if !t.failingSince.IsZero() {
		wait = UploadWait{Why: status.ReasonUnreachable, Progressed: t.failingSince, Timeout: StallTimeout}
	}
	t.progressed = loop.Later(t.progressed, wait.Progressed)
	idle := time.Since(t.progressed)
	segment := t.p.Path() + "/" + backing.SegmentName(max(wait.BaseOffset, t.rest[0].baseOffset))
	var err error
	switch {
	case lost:
		wait.Why = status.ReasonLost
		err = fmt.Errorf("%s: the store acknowledges the upload and then does not have the object; "+
			"check its lifecycle rules, and other programs that delete objects", segment)
	case idle >= wait.Timeout:
		err = fmt.Errorf("%s: %s, for %v; `tierfs status` has the details", segment, wait.Why, wait.Timeout)
	default:
		if idle >= NoticeInterval && time.Since(r.noticed) >= NoticeInterval {
			r.report(Step{Action: "wait", Segment: segment, Why: string(wait.Why)})
		}
		return false
	}
	if t.stuck == "" {
		t.stuck = wait.Why
	}
	r.countRest(t, t.p.Segments())
	r.stalls = append(r.stalls, err)
	return true
}

// stallError describes the partitions that were abandoned. It is nil if there are none.
func (r *request) stallError() error {
	if len(r.stalls) == 0 {
		return nil
	}
	return fmt.Errorf("%w in %s, whose uploads continue in the background: %w",
		ErrStalled, english.Plural(len(r.stalls), "partition", ""), r.stalls[0])
}

// UploadWait describes the wait for a partition's next upload.
type UploadWait struct {
	BaseOffset uint64 // base offset of the segment; 0 if it is not known
	Why        layout.Reason
	Progressed time.Time     // the last progress; zero if none is known
	Timeout    time.Duration // how long the wait may last without progress
}
