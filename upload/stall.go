package upload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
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

// reasonHangs is the reason for an upload that has neither failed nor transferred bytes lately.
const reasonHangs layout.Reason = "the store does not accept its upload"

// errStalled is the error of a command that has stopped waiting.
var errStalled = errors.New("no progress")

// mayBeBadLuck reports whether EvictNow waits for another try after failures that span the given
// time. It waits for as long as the status reports neither an outage nor failing uploads.
func (b *Background) mayBeBadLuck(err error, failing time.Duration) bool {
	_, unreachable := b.opt.Unreachable()
	return objstore.Retryable(err) && !unreachable && failing < stalledAfter
}

// retriesEviction reports whether a target's next eviction is tried again after a failure.
func (r *request) retriesEviction(t *target, err error) bool {
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
	}
	return r.b.mayBeBadLuck(err, time.Since(t.failingSince))
}

// awaitScan waits until all directories are read, for as long as that makes progress.
func (b *Background) awaitScan(ctx context.Context) error {
	for {
		unread := b.volume.Scanner.Remaining()
		try, cancel := context.WithTimeout(ctx, stallTimeout)
		err := b.volume.Scanner.Wait(try)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		if b.volume.Scanner.Remaining() == unread {
			return fmt.Errorf("%w: %s still not scanned after %v; see the mount's log for the cause",
				errStalled, english.Plural(unread, "directory is", "directories are"), stallTimeout)
		}
	}
}

// abandonStalled abandons a target that makes no progress, and reports whether it did so. Until
// then, it tells the caller of EvictNow what the target is waiting for.
func (r *request) abandonStalled(t *target) bool {
	lost := r.b.losses.repeatedSince(t.p, r.began)
	if !lost && time.Since(t.progressed) < noticeInterval {
		return false
	}
	wait := r.b.uploader.waitOf(t.p)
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

// waitOf describes the wait for the next upload of a partition.
func (u *uploader) waitOf(p *volume.Partition) uploadWait {
	u.mu.Lock()
	defer u.mu.Unlock()
	w := uploadWait{why: status.ReasonNotYet, timeout: stallTimeout}
	q := u.queues[p]
	if q == nil || q.waiting == 0 {
		return w
	}
	w.baseOffset = q.next.Start
	claimed := q.rejected[w.baseOffset].reason == status.ReasonElsewhere
	if claimed { // the other volume's progress is unknown, but its claim expires
		w.why = status.ReasonElsewhere
		w.timeout = share.DefaultClaimTTL + stallTimeout
	}
	switch {
	case q.busy():
		oldest := &q.running[0].activity // the eviction waits for this upload
		if _, sending := oldest.last(); sending || !claimed {
			w.why, w.progressed = reasonHangs, oldest.progressed()
		}
	case !claimed:
		w.progressed = u.queueProgressed()
		if u.outage.failures > 0 {
			w.why = status.ReasonFailing
		}
	}
	return w
}

// queueProgressed returns when the uploads ahead of a waiting queue last made progress. During an
// outage, a try counts only once it has lasted longer than a failing try would. The caller holds
// u.mu.
func (u *uploader) queueProgressed() time.Time {
	last := u.succeededAt
	for _, q := range u.queues {
		for _, a := range q.running {
			progressed := a.activity.progressed()
			if u.outage.failures == 0 || progressed.Sub(a.activity.began) > 2*StoreRetryTimeout {
				last = later(last, progressed)
			}
		}
	}
	return last
}

// progressed returns when a running try last made progress. Verifying the segment counts as
// progress, because that only reads the local disk.
func (a *activity) progressed() time.Time {
	if at, sending := a.last(); sending {
		return at
	}
	return time.Now()
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// losses records the segments whose object was missing when they were about to be evicted. Such a
// segment is uploaded again, so a store that loses every upload causes an endless cycle. Segments
// are evicted oldest first, so one segment for each partition is enough. The zero value is ready
// for use.
type losses struct {
	mu sync.Mutex
	of map[*volume.Partition]loss
}

type loss struct {
	file           *volume.File
	previous, last time.Time // of the last two losses
}

func (l *losses) add(p *volume.Partition, f *volume.File) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[*volume.Partition]loss{}
	}
	next := loss{file: f, last: time.Now()}
	if before := l.of[p]; before.file == f {
		next.previous = before.last
	}
	l.of[p] = next
}

func (l *losses) forget(p *volume.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of, p)
}

// repeatedSince reports whether one segment of the partition has lost two uploads since a time.
func (l *losses) repeatedSince(p *volume.Partition, since time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.of[p].previous.Before(since)
}
