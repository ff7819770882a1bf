package clusterstate

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/objstore"
)

var (
	// ErrCorrupt reports a stored state that is damaged.
	ErrCorrupt = errors.New("corrupt or truncated cluster state")
	// ErrNewer reports a stored state in a format version that this version does not know.
	ErrNewer = errors.New("the cluster state was written by a later version of tierfs; upgrade tierfs to read it")
)

const (
	formatVersion = 1
	maxStored     = 64 << 20  // bytes
	maxPlain      = 512 << 20 // bytes before compression
)

// envelope is the stored form of a state. It is encoded as JSON and compressed with gzip, whose
// checksum protects it.
type envelope[T any] struct {
	Version int `json:"version"`
	Content T   `json:"content"`
}

func encode(s *State) ([]byte, error) {
	plain, err := json.Marshal(envelope[*State]{formatVersion, s})
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err = w.Write(plain)
	if err = errors.Join(err, w.Close()); err == nil && (len(plain) > maxPlain || out.Len() > maxStored) {
		err = fmt.Errorf("the cluster state is too large to store: %d bytes, or %d after compression", len(plain), out.Len())
	}
	return out.Bytes(), err
}

// decode fails with [ErrCorrupt] or [ErrNewer].
func decode(b []byte) (*State, error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	plain, err := io.ReadAll(io.LimitReader(r, maxPlain+1))
	if err == nil && len(plain) > maxPlain {
		err = errors.New("too large")
	}
	var e envelope[json.RawMessage]
	if err == nil {
		err = json.Unmarshal(plain, &e)
	}
	if err == nil && e.Version > formatVersion {
		return nil, ErrNewer
	}
	var s State
	if err == nil {
		err = json.Unmarshal(e.Content, &s)
	}
	if err == nil && (e.Version < 1 || s.Cluster == "" || slices.Contains(s.Earlier, nil)) {
		err = errors.New("no version or no cluster id")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return &s, nil
}

// Write replaces the saved state of a volume. Only the volume's owner may call it.
func Write(ctx context.Context, store objstore.Store, prefix, volume string, s *State) error {
	b, err := encode(s)
	if err != nil {
		return err
	}
	return store.Put(ctx, source.ClusterStateKey(prefix, volume), objstore.BytesBody(b), objstore.PutOptions{})
}

// readAttempts limits how often Read starts again because the object was replaced meanwhile, or
// arrived damaged.
const readAttempts = 3

// Read returns the saved state of one volume, or nil if it has none. If the object is unusable, the
// error wraps [ErrCorrupt] or [ErrNewer].
func Read(ctx context.Context, store objstore.Store, prefix, volume string) (s *State, err error) {
	key := source.ClusterStateKey(prefix, volume)
	for range readAttempts {
		var b []byte
		_, b, err = objread.Small(ctx, store, key, maxStored)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			return nil, nil
		case errors.Is(err, objstore.ErrRange), errors.Is(err, objstore.ErrShort):
			continue
		case errors.Is(err, objstore.ErrChecksum): // the damage may have happened in transit
			err = fmt.Errorf("%w: %w", ErrCorrupt, err)
			continue
		case err != nil:
			return nil, err
		}
		if s, err = decode(b); err == nil {
			return s, nil
		}
		if err = fmt.Errorf("%s: %w", key, err); errors.Is(err, ErrNewer) {
			break
		}
	}
	return nil, err
}

// Load returns the newest state of a cluster that the named volumes have saved, or nil if they have
// none. It completes that state from the older ones: with topics that have been deleted since, and
// with parts that the newest writer could not read. Do not name clones, whose cluster has the same
// id but another history.
//
// An unusable object is reported in [State.Failures], or as an error if there is no usable one.
func Load(ctx context.Context, store objstore.Store, prefix string, volumes []string, cluster string) (*State, error) {
	var states []*State
	var unusable []error
	for _, volume := range volumes {
		switch s, err := Read(ctx, store, prefix, volume); {
		case errors.Is(err, ErrCorrupt), errors.Is(err, ErrNewer), errors.Is(err, objstore.ErrArchived):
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
	slices.SortStableFunc(states, func(a, b *State) int { return b.Captured.Compare(a.Captured) })
	merged := states[0]
	for _, older := range states[1:] {
		merged = Merge(merged, older)
	}
	merged.Earlier = nil
	for _, err := range unusable {
		merged.Failures = append(merged.Failures, Failure{Part: PartObject, Error: err.Error()})
	}
	return merged, nil
}
