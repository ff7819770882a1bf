package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Options say what is read.
type Options struct {
	Store  objstore.Store
	Prefix string // of all keys
	Volume string // its name
	// SharePrefix begins the keys of what volumes share; "": they have none before share.Dir.
	SharePrefix string
	// Shared is a listing of that, as far as it is needed; nil: it is made.
	Shared *Shared
	// Only are the paths of the partitions that are wanted; nil: all. Nothing else is listed.
	Only []string
	// Skip says which partitions need not be described, by their paths and the start of the last segment in the store; nil: none.
	Skip func(path string, last uint64) bool
	// Progress is told how many partitions are described, of how many; it may be nil.
	Progress func(done, total int)
}

// Contents is what a store has of one volume.
type Contents struct {
	Owner source.Owner // who claimed it last; zero if that is not known
	Sign  time.Time    // of life, by the mount that made that claim; zero: there is none
	// Files are the broker's small files in the root, by their names, as the last manifest has them; nil: there is none.
	Files      map[string][]byte
	Partitions []*Partition // by path
	// Registry has all incarnations that have an object.
	Registry map[marker.Incarnation]source.Registration
	// Notes say, for people, what there is and is not among the partitions, or is damaged.
	Notes []string
	// Partial: something was left out that the broker may have needed.
	Partial bool
}

// Partition describes a partition, with what the manifest does not say.
type Partition struct {
	source.Manifest
	Missing []Range // offsets of the log before its last record that are in no object
	TopicID string  // Kafka's, if the objects say it
	// Begin is the start of the first segment that the log had when its manifest was written. Described: there is one.
	Begin     uint64
	Described bool

	store objstore.Store
	log   []candidate // of the records
}

const (
	describers = 8  // partitions that are described at once
	requests   = 64 // requests to the store for them, at most
	// lateManifest is how much older than the volume's own manifest the objects of a partition are at least that does not exist any more.
	lateManifest = 10 * time.Minute
)

type reader struct {
	Options
	shared *Shared
	slots  chan struct{} // one for each request

	mu      sync.Mutex // guards what follows
	notes   []string
	partial bool
}

func (r *reader) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// leaveOut notes what is left out although the broker may have needed it.
func (r *reader) leaveOut(format string, args ...any) {
	r.note(format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.partial = true
}

// Read returns what a store has of a volume.
func Read(ctx context.Context, o Options) (*Contents, error) {
	r := &reader{Options: o, slots: make(chan struct{}, requests)}
	all, err := r.list(ctx)
	if err != nil {
		return nil, err
	}
	if r.shared = o.Shared; r.shared == nil {
		if r.shared, err = ListShared(ctx, o.Store, o.SharePrefix); err != nil {
			return nil, err
		}
	}
	c := &Contents{}
	if all.owner != nil {
		if c.Owner, err = readOwner(ctx, o.Store, *all.owner); err != nil {
			return nil, err
		}
		c.Sign = all.signs[source.SignKey(o.Prefix, o.Volume, c.Owner.Epoch)]
	}
	root, err := readManifest[source.VolumeManifest](ctx, r, all.manifest)
	if err != nil {
		return nil, err
	}
	if root != nil {
		c.Files = root.Files
	}
	if err := r.readManifests(ctx, all, root); err != nil {
		return nil, err
	}
	if err := r.addShared(ctx, all, root); err != nil {
		return nil, err
	}
	c.Registry = map[marker.Incarnation]source.Registration{}
	for inc, l := range all.lives {
		c.Registry[inc] = registration(l)
	}
	c.Partitions, err = r.describe(ctx, r.group(all, root))
	slices.Sort(r.notes)
	c.Notes, c.Partial = r.notes, r.partial
	return c, err
}

// readManifest reads one of the volume's manifests; nil: it is missing or damaged.
func readManifest[M source.Manifest | source.VolumeManifest](ctx context.Context, r *reader, o *objstore.Info) (*M, error) {
	if o == nil || o.Size <= 0 {
		return nil, nil
	}
	b, err := objread.All(ctx, r.Store, o.Key, o.Size)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) { // it was written anew meanwhile
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m, err := source.DecodeManifest[M](b)
	if errors.Is(err, source.ErrManifest) {
		r.note("%s is damaged; the listing is used instead: %v", o.Key, err)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Key, err)
	}
	return &m, nil
}

// readManifests reads those of the partitions that are wanted.
func (r *reader) readManifests(ctx context.Context, all *stored, root *source.VolumeManifest) error {
	var mu sync.Mutex
	found := map[marker.Incarnation]*source.Manifest{}
	g, asking := errgroup.WithContext(ctx)
	g.SetLimit(requests)
	for inc, o := range all.manifests {
		if r.Only == nil && all.lives[inc] == nil && len(r.shared.uploads) == 0 { // nothing is left of it
			continue
		}
		if root != nil && root.Partitions[inc.String()] != "" && !r.wants(root.Partitions[inc.String()]) {
			continue
		}
		g.Go(func() error {
			m, err := readManifest[source.Manifest](asking, r, &o)
			mu.Lock()
			defer mu.Unlock()
			found[inc] = m
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for inc, m := range found {
		if m == nil {
			continue
		}
		if r.Only != nil && r.wants(m.Path) {
			if err := all.listRenamed(ctx, r.Store, m); err != nil {
				return err
			}
		}
		if all.lives[inc] == nil && !slices.ContainsFunc(m.Records, marker.Record.Shared) {
			continue
		}
		l := all.life(inc, r.registrationIn(m, inc))
		l.manifest, l.written = m, all.manifests[inc].Modified
	}
	return nil
}

// registrationIn returns what a manifest says of its partition's own incarnation, of which it may have no record.
func (r *reader) registrationIn(m *source.Manifest, inc marker.Incarnation) source.Registration {
	if reg, ok := m.Registry[inc.String()]; ok {
		return reg
	}
	return source.Registration{Path: m.Path, Prefix: source.PartitionKey(r.Prefix, r.Volume, m.Path, inc)}
}

func (r *reader) wants(path string) bool { return r.Only == nil || slices.Contains(r.Only, path) }

// group sorts what there is by the partition to which it belongs, the newest of each first.
func (r *reader) group(all *stored, root *source.VolumeManifest) map[string][]*life {
	groups, gone := map[string][]*life{}, 0
	for _, l := range all.lives {
		if l.last.IsZero() { // no segment
			continue
		}
		if root != nil && root.Partitions[l.id.String()] == "" && l.last.Before(all.manifest.Modified.Add(-lateManifest)) {
			gone++
			continue
		}
		path, why := pathOf(l)
		if !r.wants(path) {
			continue
		}
		if why != "" {
			r.leaveOut("%s is not restored: %s", l, why)
			continue
		}
		groups[path] = append(groups[path], l)
	}
	if gone > 0 {
		r.note("%d partitions are not restored: the broker had removed them", gone)
	}
	for _, g := range groups {
		slices.SortFunc(g, func(a, b *life) int { return cmp.Or(b.last.Compare(a.last), slices.Compare(a.id[:], b.id[:])) })
	}
	return groups
}

// cutName is the length at which keys cut a directory's name.
const cutName = 200

// pathOf returns where the partition's directory is, or why it is not restored.
func pathOf(l *life) (path, why string) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return "", err.Error()
	}
	path = l.path
	if l.manifest != nil {
		path = l.manifest.Path
	} else if len(path) >= cutName {
		return "", "keys have only the beginning of its name, and it has no manifest"
	}
	p, reason := kafka.Classify(path)
	switch {
	case p.Topic == "":
		return "", "it is no partition of Kafka, and others cannot be restored yet"
	case reason != "":
		return "", string(reason)
	}
	// A directory is named otherwise while the partition moves there from another log directory.
	return p.Topic + "-" + p.Number, ""
}

func (r *reader) describe(ctx context.Context, groups map[string][]*life) ([]*Partition, error) {
	var mu sync.Mutex
	var out []*Partition
	done := 0
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(describers)
	for path, lives := range groups {
		g.Go(func() error {
			var p *Partition
			var err error
			if r.Skip == nil || !r.Skip(path, lastStart(lives[0])) {
				p, err = r.partition(ctx, path, lives)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if p != nil {
				out = append(out, p)
			}
			if done++; r.Progress != nil {
				r.Progress(done, len(groups))
			}
			return nil
		})
	}
	err := g.Wait()
	slices.SortFunc(out, func(a, b *Partition) int { return cmp.Compare(a.Path, b.Path) })
	return out, err
}

// lastStart is the start of the last whole segment.
func lastStart(l *life) uint64 {
	for _, u := range slices.Backward(l.uploads) {
		if u.log > 0 {
			return u.start
		}
	}
	return 0
}

// registration is what the registry of a volume needs to have of an incarnation in the store.
func registration(l *life) source.Registration {
	return source.Registration{Prefix: l.prefix, Path: l.path, Layout: layout.Kafka, Shared: l.shared}
}

// uploadKey names an upload within a volume.
type uploadKey struct {
	inc marker.Incarnation
	id  marker.UploadID
}
