package clusterwatch

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Backup says where the state is saved.
type Backup struct {
	Store       *bucket.Bucket
	Prefix      string
	Volume      func() string // returns the volume's name, which a fork changes
	KeepDeleted time.Duration
	// HistoryOf returns how long the removed records of a topic are kept, and History the longest such
	// period of any topic.
	HistoryOf func(topic string) time.Duration
	History   func() time.Duration
	// Suspended reports, without a request, that the mount must not use the store now.
	Suspended func() bool
	// CheckOwner verifies in the store that the mount owns the volume.
	CheckOwner func(context.Context) error
	// Clone reports whether the volume comes from `restore --as` or a forked disk. Its cluster has the id of the
	// original, so it reads its own state, and writes no recovery points.
	Clone func() bool
	// Excluded reports whether a topic is outside this mount's backup. It does not delay a point.
	Excluded func(topic string) bool
	// OpenCatalog reads a part of the store, to verify that lost records can be recovered. It may be nil.
	OpenCatalog func(context.Context, catalog.Scope) (*catalog.Catalog, error)
}

// errSuspended means that nothing was attempted.
var errSuspended = errors.New("saving is suspended")

// storeTimeout limits each step of a round that uses the store.
const storeTimeout = 30 * time.Second

func storeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(objstore.WithPriority(ctx, objstore.Housekeeping), storeTimeout)
}

// saver keeps the volume's object up to date.
type saver struct {
	*Backup
	interval time.Duration

	restored  bool                               // the object's content is part of the watcher's state
	stored    atomic.Pointer[clusterstate.State] // the object's content, if known
	storedKey string                             // the name of the key with which this process has stored it, or ""
	attempted time.Time                          // when the last PUT began
	failed    error                              // the result of that PUT
}

// restore returns the current state, completed from the saved one unless it already is. current is
// nil before the first capture.
func (s *saver) restore(ctx context.Context, current *clusterstate.State) (*clusterstate.State, error) {
	if s.Suspended() {
		s.restored = false // another mount may own the volume meanwhile
		return current, errSuspended
	}
	if s.restored {
		return current, nil
	}
	ctx, cancel := storeContext(ctx)
	defer cancel()
	stored, err := clusterstate.Read(ctx, s.Store, s.Prefix, s.Volume())
	if err != nil && !errors.Is(err, clusterstate.ErrCorrupt) {
		return current, err
	}
	s.restored = true
	s.stored.Store(stored)
	switch {
	case stored == nil:
		return current, err // a corrupt object is reported once, and then replaced
	case current == nil:
		return stored, nil
	}
	stored = predecessor(stored, current)
	merged := clusterstate.Merge(current, stored)
	merged.Earlier = stored.Earlier
	return merged, nil
}

// save writes the state if it or the active key has changed, or if it is due for a refresh.
func (s *saver) save(ctx context.Context, state *clusterstate.State) error {
	ctx, cancel := storeContext(ctx)
	defer cancel()
	key, err := s.Store.ActiveName(ctx)
	if err != nil {
		return err
	}
	stored := s.stored.Load()
	if stored != nil && s.failed == nil && key == s.storedKey && sameContent(stored, state) &&
		state.Captured.Sub(stored.Captured).Abs() < clusterstate.RefreshIntervals*s.interval {
		return nil
	}
	if intervalOf(time.Now(), s.interval).Equal(intervalOf(s.attempted, s.interval)) {
		return s.failed
	}
	if err := s.CheckOwner(ctx); err != nil {
		s.restored = false
		return err
	}
	if s.Suspended() { // since the round began
		return errSuspended
	}
	s.attempted = time.Now()
	s.failed = clusterstate.Write(ctx, s.Store, s.Prefix, s.Volume(), state)
	if s.failed == nil {
		s.stored.Store(state)
		s.storedKey = key
	}
	return s.failed
}

// sameContent compares two states without the time of the capture and the text of errors, which
// can contain a port number that changes with each connection.
func sameContent(a, b *clusterstate.State) bool {
	content := func(s clusterstate.State) clusterstate.State {
		var failures []clusterstate.Failure
		for _, f := range s.Failures {
			failures = append(failures, clusterstate.Failure{Part: f.Part})
		}
		s.Captured = time.Time{}
		s.Failures = failures
		return s
	}
	return reflect.DeepEqual(content(*a), content(*b))
}
