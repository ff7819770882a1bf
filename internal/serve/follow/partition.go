package follow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

const (
	// keepUnused is how long a log stays in memory without a request.
	keepUnused = time.Minute
	// minRecheckInterval is the least time between two rebuilds of a log because of the same loss.
	minRecheckInterval = 10 * time.Second
)

var (
	errNotSelected = errors.New("the topic is no longer served")
	errNotStored   = errors.New("the store lacks this partition: it is new or lost, or tiering is off for its topic")
)

// Partition is a partition of a topic with one id. It is safe for concurrent use.
type Partition struct {
	Topic, TopicID string
	Number         int32

	bucket *Bucket

	mu       sync.Mutex       // guards the fields below
	view     *logview.View    // nil if it is unused
	learned  *logview.Learned // that of the last view; may be nil
	serial   uint64           // that of the view's snapshot
	position logview.Position
	lacking  bool // the view is empty, although the partition may have records
	used     time.Time
	building *poll     // may be nil
	suspect  bool      // a read has failed, so the next view must come from a new poll
	checked  time.Time // when such a view was built
	// rechecked has the objects whose failures have led to the latest such views.
	rechecked []logview.Object
}

func (p *Partition) String() string { return fmt.Sprint(p.Topic, "-", p.Number) }

// View returns the newest version of the log. It builds one if the store has changed. The build
// continues if ctx ends. While the polls fail, View is [Partition.LastView]. Both fail while the store lacks
// the partition, because a bounded job would take it for empty.
func (p *Partition) View(ctx context.Context) (*logview.View, error) {
	if p.bucket.isFailing() {
		return p.LastView(ctx)
	}
	return p.awaitView(ctx)
}

func (p *Partition) awaitView(ctx context.Context) (*logview.View, error) {
	p.markUsed()
	s, err := p.bucket.snapshot(ctx)
	for err == nil {
		view, building := p.viewAt(s)
		if building == nil {
			return served(view)
		}
		err = building.wait(ctx)
	}
	return nil, err
}

// LastView is [Partition.View], but returns the previous version, if there is one, instead of
// waiting for the store.
func (p *Partition) LastView(ctx context.Context) (*logview.View, error) {
	if hasView := p.markUsed(); !hasView {
		return p.awaitView(ctx)
	}

	view, _ := p.viewAt(p.bucket.lastKnown())
	return served(view)
}

// served returns a result of [Partition.viewAt] for a partition that has a view.
func served(view *logview.View) (*logview.View, error) {
	if view == nil {
		return nil, errNotStored
	}
	return view, nil
}

// markUsed keeps the view in memory for keepUnused.
func (p *Partition) markUsed() (hasView bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used = time.Now()
	return p.view != nil
}

// viewAt returns the last view, and the build that replaces it if it is outdated. The view is nil if there is
// none, or if the store lacks the partition.
func (p *Partition) viewAt(s *snapshot) (*logview.View, *poll) {
	p.mu.Lock()
	defer p.mu.Unlock()
	building := p.catchUp(s)
	if p.lacking {
		return nil, building
	}
	return p.view, building
}

// catchUp brings the view up to a snapshot. If that needs requests, it returns the build that sends
// them. The caller holds p.mu.
func (p *Partition) catchUp(s *snapshot) *poll {
	isUsable := p.view != nil && !p.suspect
	if isUsable && p.serial >= s.serial {
		return nil
	}
	if p.building != nil {
		return p.building
	}

	if isUsable {
		if l := s.catalog.Extend(p.view.Log()); l != nil {
			p.setLog(l, s, true)
			return nil
		}
	}
	p.building = newPoll()
	p.bucket.tasks.Go(p.rebuild)
	return p.building
}

// setLog replaces the view. The caller holds p.mu.
func (p *Partition) setLog(l *catalog.Reader, s *snapshot, extended bool) {
	origin := logview.Origin{Before: p.position, Previous: p.learned, Extended: extended, Past: p.pastRange()}
	p.view = p.bucket.opt.Views.NewView(l, origin)
	p.position, p.learned, p.serial = p.view.Position, p.view.Learned, s.serial

	// The range of a recovery point has its own losses.
	t := s.topics.WithID(p.TopicID)
	isEmpty := origin.Past == nil && p.view.End <= p.view.Start
	p.lacking = isEmpty && (t == nil || t.stored.Lacks(p.Number, p.view.End))
	p.reportView()
}

// MayHaveLater reports whether a record that a search by time has not found in a view may be in a
// segment that no backup will store. It logs that the client has to wait.
func (p *Partition) MayHaveLater(ctx context.Context, view *logview.View) bool {
	if p.bucket.past != nil || p.isBackedUp(ctx, view.Log().Log) {
		return false
	}
	err := fmt.Errorf("the store ends at offset %d, and no backup shows whether later records exist", view.End)
	p.bucket.problems.report(slog.LevelWarn, "clients get no offset for a time after the last stored record", p.String(), err)
	return true
}

// isBackedUp reports whether a backup follows the log, or has had the last round of its deleted topic.
func (p *Partition) isBackedUp(ctx context.Context, l *catalog.Log) bool {
	s := p.bucket.lastKnown()
	t := s.topics.WithID(p.TopicID)
	if t == nil {
		return false
	}
	if t.stored.Deleted.IsZero() {
		return t.stored.Coverage(p.Number) == catalog.Covered
	}
	stored, err := s.catalog.Completeness(ctx, t.stored.Cluster, time.Time{})
	return err == nil && stored.HasEnded(ctx, t.stored, l)
}

// pastRange returns the offsets at the recovery point, or nil if the options have none.
func (p *Partition) pastRange() *logview.Range {
	if p.bucket.past == nil {
		return nil
	}
	return &p.bucket.past.Topics[p.Topic].Ranges[p.Number]
}

// InUse reports whether a client has asked for the log lately.
func (p *Partition) InUse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.used) < keepUnused
}

// LeaderEpoch returns the newest leader epoch that any version of the log has had, or -1. current
// is false if the log is not in memory, and may have a higher one.
func (p *Partition) LeaderEpoch() (epoch int32, current bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.position.LeaderEpoch(), p.view != nil
}

// Confirm is called with the error of a read from a view, and reports whether records are lost. An
// object may also have vanished because the view is outdated. So the first such error about each object
// only makes the next call of [Partition.View] read the store again.
func (p *Partition) Confirm(view *logview.View, err error) (lost bool) {
	if errors.Is(err, logview.ErrUndecided) {
		p.bucket.problems.report(slog.LevelInfo, "clients wait for a transaction marker or the log cleaner", p.String(), err)
		return false
	}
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
	b := p.bucket
	p.mu.Lock()
	suspect := p.suspect
	var earlier *catalog.Reader
	if p.view != nil && !suspect {
		earlier = p.view.Log()
	}
	p.mu.Unlock()

	l, s, err := p.build(earlier, suspect)
	if err != nil && !errors.Is(err, errNotSelected) && b.ctx.Err() == nil {
		b.problems.report(slog.LevelWarn, "cannot read from the store, so clients wait", "", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.building.err = err
	close(p.building.done)
	p.building = nil
	if err != nil {
		return
	}

	before := p.view
	p.setLog(l, s, false)
	if suspect {
		p.suspect, p.checked = false, time.Now()
	}

	// Fetches may be waiting with the previous view.
	if before != nil && (suspect || before.End != p.view.End) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.announceChange()
	}
}

// build returns the log in the last snapshot. earlier may be nil.
func (p *Partition) build(earlier *catalog.Reader, afterPoll bool) (*catalog.Reader, *snapshot, error) {
	b := p.bucket
	if afterPoll {
		if err := b.pollNow().wait(b.ctx); err != nil {
			return nil, nil, err
		}
	}
	if err := b.builds.Acquire(b.ctx, 1); err != nil {
		return nil, nil, err
	}
	defer b.builds.Release(1)

	s := b.lastKnown()
	t := s.topics.Named(p.Topic)
	if t == nil || t.ID != p.TopicID {
		return nil, nil, errNotSelected
	}

	q := catalog.ReadQuery{Partition: t.stored.Partition(p.Number), IncludeRemoved: b.opt.IncludeRemoved}
	if past := p.pastRange(); past != nil {
		q.Past = &catalog.PastRange{Start: past.Start, End: past.End, Epoch: past.PointEpoch}
	}
	l, err := s.catalog.Follow(b.ctx, q, earlier)
	return l, s, err
}

// reportView logs what clients cannot tell from the view. The caller holds p.mu.
func (p *Partition) reportView() {
	b, view := p.bucket, p.view
	b.problems.note(view.Log().Findings())
	if n := view.Missing(); n > 0 {
		b.problems.report(slog.LevelWarn, "the store has fewer records than before, so clients wait", p.String(), fmt.Errorf("offsets %d to %d are missing", view.End-n, view.End-1))
	}
	if view.Replaced != nil {
		b.opt.Log.Warn("an unclean election has replaced records that clients may have read", "partition", p.String(), "from", *view.Replaced)
	}
	if p.lacking {
		b.problems.report(slog.LevelWarn, "a partition is unavailable, so clients wait", p.String(), errNotStored)
	}
}

// update frees a view that no client reads, and brings any other up to a snapshot. Each view keeps
// its catalog in memory, which takes hundreds of MiB in a large cluster.
func (p *Partition) update(s *snapshot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.view == nil, p.building != nil:
	case time.Since(p.used) >= keepUnused:
		p.view, p.learned = nil, p.learned.Essence()
	case p.serial < s.serial:
		p.catchUp(s)
	}
}
