package follow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/archive/logview"
)

const (
	// keepUnused is how long a log stays in memory without a request.
	keepUnused = time.Minute
	// minRecheckInterval is the least time between two rebuilds of a log because of the same loss.
	minRecheckInterval = 10 * time.Second
)

var (
	errNotSelected = errors.New("the topic is no longer served")
	errNotStored   = errors.New("the store has nothing of this partition yet")
)

// Partition is a partition of a topic with one id. It is safe for concurrent use.
type Partition struct {
	Topic, TopicID string
	Number         int32

	bucket *Bucket

	mu       sync.Mutex       // guards the fields below
	view     *logview.View    // nil if it is outdated or unused
	learned  *logview.Learned // that of the last view; nil unless a client has asked for it lately
	stamp    uint64           // that of the snapshot from which view was built
	serial   uint64           // that of the last snapshot that was found to have the same stamp
	position logview.Position
	used     time.Time
	building *build    // may be nil
	suspect  bool      // a read has failed, so the next view must come from a new poll
	checked  time.Time // when such a view was built
	// rechecked has the objects whose failures have led to the latest such views.
	rechecked []logview.Object
}

// build is the creation of a view.
type build struct {
	*poll
	view *logview.View // set when the poll ends without an error
}

func (p *Partition) String() string { return fmt.Sprint(p.Topic, "-", p.Number) }

// View returns the newest version of the log. It builds one if the store has changed. The build
// continues if ctx ends.
func (p *Partition) View(ctx context.Context) (*logview.View, error) {
	s, err := p.bucket.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	t := s.topics.Named(p.Topic)
	if t == nil || t.ID != p.TopicID {
		return nil, errNotSelected
	}

	p.mu.Lock()
	p.used = time.Now()
	if view := p.view; view != nil && !p.suspect && p.isCurrent(s, t) {
		p.mu.Unlock()
		return view, nil
	}
	if p.building == nil {
		p.building = &build{poll: newPoll()}
		p.bucket.tasks.Go(p.rebuild)
	}
	building := p.building
	p.mu.Unlock()

	if err := building.wait(ctx); err != nil {
		return nil, err
	}
	return building.view, nil
}

// isCurrent reports whether a snapshot would give the same view. The caller holds p.mu.
func (p *Partition) isCurrent(s *snapshot, t *Topic) bool {
	if p.serial != s.serial && p.stamp != s.stamp(t.stored, p.Number) {
		return false
	}
	p.serial = s.serial
	return true
}

// InUse reports whether a client has asked for the log lately.
func (p *Partition) InUse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.learned != nil
}

// LeaderEpoch returns the newest leader epoch that any version of the log has had, or -1.
func (p *Partition) LeaderEpoch() int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.position.LeaderEpoch()
}

// Confirm is called with the error of a read from a view, and reports whether records are lost. An
// object may also have vanished because the view is outdated. So the first such error about each object
// only makes the next call of [Partition.View] read the store again.
func (p *Partition) Confirm(view *logview.View, err error) (lost bool) {
	if !errors.Is(err, logview.ErrLost) {
		if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
			p.bucket.problems.report(slog.LevelWarn, "cannot read from the store, so clients wait", "", fmt.Errorf("%s: %w", p, err))
		}
		return false
	}

	var object logview.Object // stays zero for a gap that the catalog has found
	if failure, ok := errors.AsType[*logview.ObjectError](err); ok {
		object = failure.Object
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if view.Learned != p.learned || p.suspect {
		return false
	}
	if time.Since(p.checked) >= minRecheckInterval {
		p.rechecked = nil
	}
	if !slices.Contains(p.rechecked, object) {
		p.suspect, p.rechecked = true, append(p.rechecked, object)
		return false
	}
	p.bucket.problems.report(slog.LevelError, "a client has stopped at records that cannot be read", p.String(), err)
	return true
}

// rebuild replaces the view, and ends p.building.
func (p *Partition) rebuild() {
	p.mu.Lock()
	suspect := p.suspect
	origin := logview.Origin{Before: p.position, Previous: p.learned}
	p.mu.Unlock()

	view, stamp, err := p.build(origin, suspect)
	if err != nil && !errors.Is(err, errNotSelected) && p.bucket.ctx.Err() == nil {
		p.bucket.problems.report(slog.LevelWarn, "cannot read from the store, so clients wait", "", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.view, p.stamp, p.position, p.used = view, stamp, view.Position, time.Now()
		p.serial, p.learned = 0, view.Learned
	}
	if err == nil && suspect {
		p.suspect, p.checked = false, time.Now()
	}
	p.building.view, p.building.err = view, err
	close(p.building.done)
	p.building = nil
}

func (p *Partition) build(origin logview.Origin, afterPoll bool) (_ *logview.View, stamp uint64, err error) {
	b := p.bucket
	if afterPoll {
		if err := b.pollNow().wait(b.ctx); err != nil {
			return nil, 0, err
		}
	}
	if err := b.builds.Acquire(b.ctx, 1); err != nil {
		return nil, 0, err
	}
	defer b.builds.Release(1)

	s, err := b.snapshot(b.ctx)
	if err != nil {
		return nil, 0, err
	}
	t := s.topics.Named(p.Topic)
	if t == nil || t.ID != p.TopicID {
		return nil, 0, errNotSelected
	}

	q := t.stored.Query(p.Number)
	q.Tails = true
	q.IncludeRemoved = b.opt.IncludeRemoved
	if b.past != nil {
		origin.Past = &b.past.Topics[p.Topic].Ranges[p.Number]
		q.IncludeRemoved, q.KeepStart = true, true
		q.Start, q.End = &origin.Past.Start, origin.Past.End
	}
	l, err := s.catalog.Log(b.ctx, q)
	if err != nil {
		return nil, 0, err
	}

	view := b.opt.Views.NewView(l, origin)
	b.problems.note(view.Findings())
	if _, stored := slices.BinarySearch(t.stored.Partitions, p.Number); !stored {
		b.problems.report(slog.LevelWarn, "a partition is served as empty", p.String(), errNotStored)
	}
	if n := view.Missing(); n > 0 {
		b.problems.report(slog.LevelWarn, "the store has fewer records than before, so clients wait", p.String(), fmt.Errorf("offsets %d to %d are missing", view.End-n, view.End-1))
	}
	if view.Replaced != nil {
		b.opt.Log.Warn("an unclean election has replaced records that clients may have read", "partition", p.String(), "from", *view.Replaced)
	}
	return view, s.stamp(t.stored, p.Number), nil
}

// trim frees a view that no client reads, or that a snapshot has outdated. Each view keeps its catalog
// in memory, which takes hundreds of MiB in a large cluster.
func (p *Partition) trim(s *snapshot, t *Topic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.building != nil:
	case time.Since(p.used) >= keepUnused:
		p.view, p.learned = nil, nil
	case p.view != nil && !p.isCurrent(s, t):
		p.view = nil
	}
}
