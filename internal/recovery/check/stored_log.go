package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

const (
	// catalogAge is how long a catalog's view of the volumes is used. A deep check takes hours.
	catalogAge = time.Minute
	// maxMetadata is more than the size of any of the broker's files about a partition, in bytes.
	maxMetadata = 4 << 20
)

// storePrefixes are the key prefixes of a volume's private and shared objects.
type storePrefixes struct{ prefix, sharePrefix string }

// catalogs caches a catalog for each pair of prefixes in the registry. The zero value is an empty
// cache.
type catalogs struct {
	mu     sync.Mutex
	open   map[storePrefixes]openCatalog
	denied bool // a request was refused or a key is missing, and a finding says so
}

type openCatalog struct {
	*catalog.Catalog
	at    time.Time
	scope catalog.Scope
}

// get returns a catalog with the partition of d, and the others in the backing directory root.
func (cs *catalogs) get(ctx context.Context, store *bucket.Bucket, root int, d *directory) (*catalog.Catalog, error) {
	p := d.query.storePrefixes
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c, ok := cs.open[p]; ok && time.Since(c.at) < catalogAge && c.scope.Selects(d.path) {
		return c.Catalog, nil
	}
	names, err := linux.Names(root)
	if err != nil {
		return nil, err
	}
	scope := catalog.OfPartitions(append(names, d.path)...)
	c, err := catalog.Open(ctx, catalog.Options{Store: store, Prefix: p.prefix, SharePrefix: p.sharePrefix, Scope: scope})
	if err != nil {
		return nil, err
	}
	if cs.open == nil {
		cs.open = map[storePrefixes]openCatalog{}
	}
	cs.open[p] = openCatalog{c, time.Now(), scope}
	return c, nil
}

// logQuery identifies the log of a Kafka partition in the store.
type logQuery struct {
	storePrefixes
	volume, topicID string
}

// logQueryOf returns the catalog query for a directory. It returns nil unless the directory is a
// Kafka partition that has a topic id and that the volume has uploaded from.
func (c *checker) logQueryOf(fd int, at string) *logQuery {
	broker := c.Rules
	if broker == nil || broker.Kind() != layout.Kafka {
		return nil
	}
	if name, why := broker.Classify(at); why != "" || at != name.Topic+"-"+name.Number {
		return nil
	}
	about := broker.SegmentMetadata(func(name string) ([]byte, error) {
		return durable.ReadFile(fd, name, maxMetadata)
	}, 0, 0)
	state, err := backing.ReadPartition(fd)
	if err != nil || state.ID().IsZero() || about[layout.TopicIDKey] == "" {
		return nil
	}
	reg, err := c.registration(state.ID())
	if err != nil || reg.Apart {
		return nil
	}
	// The registered prefix consists of the store's prefix, the volume name, the directory and the
	// incarnation.
	prefix, volume := path.Split(path.Dir(path.Dir(reg.Prefix)))
	prefix = strings.TrimSuffix(prefix, "/")
	q := &logQuery{storePrefixes{prefix, prefix}, volume, about[layout.TopicIDKey]}
	if group := bucket.SharedDirOf(reg.Shared); group != "" {
		q.sharePrefix = strings.TrimSuffix(strings.TrimSuffix(path.Dir(group), bucket.SharedDir), "/")
	}
	return q
}

// checkStoredLog compares a partition's directory with its log according to all replicas in the
// store.
func (c *checker) checkStoredLog(ctx context.Context, d *directory) error {
	if d.query == nil {
		return nil
	}
	log, err := c.readLog(ctx, d)
	switch {
	case errors.Is(err, codec.ErrKey):
		c.reportDenied(d, "run the check with the identity that the other replicas have", err)
		return nil
	case errors.Is(err, objstore.ErrAuth):
		c.reportDenied(d, "allow this volume to list and read all of store.prefix", err)
		return nil
	case log == nil || err != nil:
		return err
	}
	findings := log.Findings()
	if slices.ContainsFunc(findings, func(f catalog.Finding) bool { return f.Kind == catalog.WrongTopic }) {
		return nil // the topic was recreated, and the manifests do not say so yet
	}
	d.nameCopies(log, findings)
	for _, f := range findings {
		switch f.Kind {
		case catalog.Conflict:
			d.found(Conflict, d.path, f.Text, "a restore stops at that offset; find out which volume has the cluster's records")
		case catalog.Gap:
			if log.Compacted { // the directory has gaps by design, and each marker's object is checked
				continue
			}
			if err := c.checkGap(d, f, len(log.Running) > 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// readLog returns the log of a directory, or nil if the store has no key of the volume. Other
// findings then say that its objects are missing.
func (c *checker) readLog(ctx context.Context, d *directory) (*catalog.Log, error) {
	bucket, err := c.catalogs.get(ctx, c.Store, c.Root, d)
	if err != nil {
		return nil, fmt.Errorf("read the volumes in the store: %w", err)
	}
	volume := bucket.Volume(d.query.volume)
	if volume == nil {
		return nil, nil
	}
	return bucket.Log(ctx, catalog.CheckQuery{Volume: volume, Name: d.path, TopicID: d.query.topicID})
}

// reportDenied reports, once per check, that the credentials or keys do not cover the other replicas.
func (c *checker) reportDenied(d *directory, remedy string, err error) {
	c.catalogs.mu.Lock()
	defer c.catalogs.mu.Unlock()
	if !c.catalogs.denied {
		c.catalogs.denied = true
		d.foundf(Unchecked, d.path, remedy, "was not compared with its other replicas: %v", err)
	}
}

// nameCopies extends each finding about the upload of an evicted segment, to say whether the store
// has another copy.
func (d *directory) nameCopies(log *catalog.Log, findings []catalog.Finding) {
	markers := map[string]markerFile{}
	for i, f := range d.findings {
		if !slices.Contains([]Kind{RemoteObjectMissing, RemoteObjectSize, RemoteObjectBytes, Archived}, f.Kind) {
			continue
		}
		if len(markers) == 0 {
			for _, r := range d.markerFiles {
				markers[path.Join(d.path, r.name)] = r
			}
		}
		r := markers[f.Path]
		if !strings.HasSuffix(r.name, backing.RemoteSuffix) {
			continue
		}
		inGap := func(f catalog.Finding) bool { return f.Kind == catalog.Gap && f.From <= r.End && f.To >= r.Start }
		switch other := otherCopy(log, r.Marker); {
		case other != nil:
			d.findings[i].Problem += ", and " + other.Registration.Key(other.Marker, bucket.LogSuffix) + " is another copy"
			if r.Shared() && other.Marker.Shared() {
				d.findings[i].Remedy = "a mount switches to that copy at the next failed read or within a day; `tierfs check --repair --from STORE DIR` switches immediately"
			}
		case slices.ContainsFunc(findings, inGap):
			d.findings[i].Problem += fmt.Sprintf(", and offsets %d to %d have no other copy", r.Start, r.End)
		}
	}
}

// otherCopy returns another upload with the same content as rec that the log can use, or nil.
func otherCopy(log *catalog.Log, rec marker.Marker) *catalog.Copy {
	i := sort.Search(len(log.Segments), func(i int) bool { return log.Segments[i].Start >= rec.Start })
	if i == len(log.Segments) {
		return nil
	}
	for _, c := range log.Segments[i].Copies {
		if c.Marker.Start == rec.Start && c.Marker.LogHash == rec.LogHash && c.Marker.UploadID != rec.UploadID {
			return c
		}
	}
	return nil
}

// checkGap reports the parts of a gap in the store that no file of the directory accounts for.
// Manifests lag behind the directory, so the directory is read after them and takes precedence:
//
//   - Offsets before its first segment are deleted.
//   - A segment without a marker is still going to be uploaded.
//   - The objects of a marker have been checked, and have findings of their own.
//   - Offsets in its active segment or later count only if another replica is running.
func (c *checker) checkGap(d *directory, f catalog.Finding, replicated bool) error {
	return inDir(c.Root, d.path, func(fd int) error {
		entries, err := c.entries(fd)
		if err != nil {
			return fmt.Errorf("%s: %w", d.path, err)
		}
		for _, r := range unaccounted(fd, entries, replicated) {
			if from, to := max(r.from, f.From), min(r.to, f.To); from <= to {
				d.foundf(Gap, d.path, "restore their objects from the bucket's earlier versions, or keep a replica running that has the records locally",
					"offsets %d to %d have no usable copy in the store", from, to)
			}
		}
		return nil
	})
}

// offsets is a range, both ends inclusive.
type offsets struct{ from, to uint64 }

// unaccounted returns the offset ranges, after the directory's first offset, that none of its
// sealed segments covers.
func unaccounted(dir int, entries []os.DirEntry, withActive bool) (out []offsets) {
	set := map[uint64]bool{}
	ends := map[uint64]uint64{}
	for _, e := range entries {
		start, suffix, ok := segment.ParseBaseOffset(e.Name())
		if ok && (suffix == bucket.LogSuffix || suffix == backing.RemoteSuffix) {
			set[start] = true
		}
		if ok && (suffix == backing.UploadedSuffix || suffix == backing.RemoteSuffix) {
			if rec, err := marker.Read(dir, e.Name()); err == nil {
				ends[start] = rec.End
			}
		}
	}
	starts := slices.Sorted(maps.Keys(set))
	for i, start := range starts {
		end, uploaded := ends[start]
		switch {
		case i == len(starts)-1:
			if withActive {
				out = append(out, offsets{start, catalog.Unbounded})
			}
		case uploaded && end+1 < starts[i+1]:
			out = append(out, offsets{end + 1, starts[i+1] - 1})
		}
	}
	return out
}
