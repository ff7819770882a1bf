package clusterstate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/format/envelope"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/objstore"
)

var (
	// ErrCorrupt reports a stored state that is damaged.
	ErrCorrupt = objread.Fault(errors.New("corrupt or truncated cluster state"))
	// ErrNewer reports a stored state in a format version that this version does not know.
	ErrNewer = errors.New("the cluster state was written by a later version of tierfs; upgrade tierfs to read it")
)

var format = envelope.Format{Version: 1, MaxStored: 64 << 20, MaxPlain: 512 << 20, Corrupt: ErrCorrupt, Newer: ErrNewer}

// decode fails with [ErrCorrupt] or [ErrNewer].
func decode(b []byte) (*State, error) {
	var s State
	if err := format.Decode(b, &s); err != nil {
		return nil, err
	}
	if s.Cluster == "" || slices.Contains(s.Earlier, nil) {
		return nil, fmt.Errorf("%w: no cluster id", ErrCorrupt)
	}
	return &s, nil
}

// Write replaces the saved state of a volume. Only the volume's owner may call it.
func Write(ctx context.Context, store objstore.Store, prefix, volume string, s *State) error {
	return format.Put(ctx, store, storefmt.ClusterStateKey(prefix, volume), s)
}

// Read returns the saved state of one volume, or nil if it has none. If the object is unusable, the
// error wraps [ErrCorrupt] or [ErrNewer].
func Read(ctx context.Context, store objstore.Store, prefix, volume string) (*State, error) {
	key := storefmt.ClusterStateKey(prefix, volume)
	s, err := envelope.Get(ctx, format, store, key, 0, decode)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return s, nil
}

// parallelReads is the number of volumes whose states [Load] reads at a time.
const parallelReads = 16

// Load returns the newest state of a cluster that the named volumes have saved, or nil if they have
// none. It completes that state from the older ones: with topics that have been deleted since, and
// with parts that the newest writer could not read. Do not name clones, whose cluster has the same
// id but another history.
//
// An unusable object is reported in [State.Failures], or as an error if there is no usable one.
func Load(ctx context.Context, store objstore.Store, prefix string, volumes []string, cluster string) (*State, error) {
	var states []*State
	var unusable []error
	read := make([]*State, len(volumes))
	errs := make([]error, len(volumes))
	var g errgroup.Group
	g.SetLimit(parallelReads)
	for i, volume := range volumes {
		g.Go(func() error {
			read[i], errs[i] = Read(ctx, store, prefix, volume)
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	for i, s := range read {
		switch err := errs[i]; {
		case objread.IsObjectFault(err), errors.Is(err, ErrNewer):
			unusable = append(unusable, err)
		case err != nil:
			return nil, err
		case s != nil:
			for _, one := range append([]*State{s}, s.Earlier...) {
				if one.Cluster == cluster {
					states = append(states, one)
				}
			}
		}
	}
	if len(states) == 0 {
		return nil, errors.Join(unusable...)
	}
	merged := mergeAll(states)
	for _, err := range unusable {
		merged.Failures = append(merged.Failures, Failure{Part: PartObject, Error: err.Error()})
	}
	return merged, nil
}
