package upload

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
)

const (
	// stallTimeout is how long EvictNow waits for a partition that makes no progress. Progress is
	// an upload, an eviction, or the transfer of any bytes to the store.
	stallTimeout = 2 * time.Minute
	// noticeInterval is how long EvictNow waits without progress before it reports the reason for
	// the wait, and the time between two such notices.
	noticeInterval = 15 * time.Second
)

// errStalled is the error of a command that has stopped waiting.
var errStalled = errors.New("no progress")

// mayBeBadLuck reports whether EvictNow waits for another try after failures that span the given
// time. It waits for as long as the status reports neither an outage nor failing uploads.
func (e *evictor) mayBeBadLuck(err error, failing time.Duration) bool {
	_, unreachable := e.Unreachable()
	return objstore.Retryable(err) && !unreachable && failing < stalledAfter
}

// retriesEviction reports whether a target's next eviction is tried again after a failure.
func (r *request) retriesEviction(t *target, err error) bool {
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
	}
	return r.e.mayBeBadLuck(err, time.Since(t.failingSince))
}

// awaitScan waits until all directories are read, for as long as that makes progress.
func (e *evictor) awaitScan(ctx context.Context) error {
	for {
		unread := e.Volume.Scanner.Remaining()
		try, cancel := context.WithTimeout(ctx, stallTimeout)
		err := e.Volume.Scanner.Wait(try)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		if e.Volume.Scanner.Remaining() == unread {
			return fmt.Errorf("%w: %s still not scanned after %v; see the mount's log for the cause",
				errStalled, english.Plural(unread, "directory is", "directories are"), stallTimeout)
		}
	}
}

// abandonStalled abandons a target that makes no progress, and reports whether it did so. Until
// then, it tells the caller of EvictNow what the target is waiting for.
func (r *request) abandonStalled(t *target) bool {
	lost := r.e.losses.repeatedSince(t.p, r.began)
	if !lost && time.Since(t.progressed) < noticeInterval {
		return false
	}
	wait := r.e.uploads.waitOf(t.p)
	if !t.failingSince.IsZero() {
		wait = uploadWait{why: status.ReasonUnreachable, progressed: t.failingSince, timeout: stallTimeout}
	}
	t.progressed = later(t.progressed, wait.progressed)
	idle := time.Since(t.progressed)
	segment := t.p.Path() + "/" + backing.SegmentName(max(wait.baseOffset, t.rest[0].baseOffset))
	var err error
	switch {
	case lost:
		wait.why = status.ReasonLost
		err = fmt.Errorf("%s: the store acknowledges the upload and then does not have the object; "+
			"check its lifecycle rules, and other programs that delete objects", segment)
	case idle >= wait.timeout:
		err = fmt.Errorf("%s: %s, for %v; `tierfs status` has the details", segment, wait.why, wait.timeout)
	default:
		if idle >= noticeInterval && time.Since(r.noticed) >= noticeInterval {
			r.report(Step{Action: "wait", Segment: segment, Why: string(wait.why)})
		}
		return false
	}
	if t.stuck == "" {
		t.stuck = wait.why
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
		errStalled, english.Plural(len(r.stalls), "partition", ""), r.stalls[0])
}

// uploadWait describes the wait for a partition's next upload.
type uploadWait struct {
	baseOffset uint64 // base offset of the segment; 0 if it is not known
	why        layout.Reason
	progressed time.Time     // the last progress; zero if none is known
	timeout    time.Duration // how long the wait may last without progress
}
