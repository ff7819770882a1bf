package bucketfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// listers is the number of segments whose sidecar files are listed concurrently.
const listers = 32

// errReplaced means that a name no longer has the content that a lookup has found.
var errReplaced = errors.New("the file was replaced")

type logFunc func(context.Context) (*catalog.Reader, error)

// partition is a partition directory of one tree.
type partition struct {
	*fileSystem
	path string
	read logFunc
	// sidecars maps the id of a segment to its map[string]remote.SidecarInfo. The partitions of
	// successive trees share it.
	sidecars *sync.Map

	loading singleflight.Group
	listing atomic.Pointer[listing]
}

// listing has the files of a partition.
type listing struct {
	*partition
	log      *catalog.Reader
	files    *entry         // all except the sidecar files of segments
	segments []*segmentFile // those of log
}

// load returns the partition's files. It reads the store until one call has succeeded.
func (p *partition) load(ctx context.Context) (*listing, error) {
	if l := p.listing.Load(); l != nil {
		return l, nil
	}
	_, err, _ := p.loading.Do("", func() (any, error) {
		if p.listing.Load() != nil {
			return nil, nil
		}
		log, err := p.read(ctx)
		if err == nil {
			p.listing.Store(p.newListing(log))
		}
		return nil, err
	})
	return p.listing.Load(), err
}

func (p *partition) newListing(log *catalog.Reader) *listing {
	l := &listing{partition: p, log: log, files: newDirectory()}
	findings := log.Findings()
	losses := catalog.Losses(findings)
	for _, f := range losses {
		if f.Kind != catalog.Gap { // what follows may be of another lineage
			log.EndBefore(f.From)
		}
	}
	ids := map[string]bool{}
	for i := range log.Segments {
		s := newSegmentFile(l, i)
		l.segments = append(l.segments, s)
		ids[s.id] = true
		l.files.children[backing.SegmentName(s.Start)] = &entry{id: s.id, size: s.Size, modified: s.modified, open: s.open, segment: s}
	}
	for id := range p.sidecars.Range {
		if !ids[id.(string)] {
			p.sidecars.Delete(id)
		}
	}
	for name, content := range smallFiles(log.Log) {
		if fs.ValidPath(name) && name != "." {
			l.files.directory(path.Dir(name)).children[path.Base(name)] = memoryFile(content, p.started)
		}
	}
	for _, f := range slices.Backward(losses) {
		base := f.From
		if f.Kind != catalog.Gap {
			base = min(base, log.Next)
		}
		if log.Tail == nil || base <= log.Next { // a gap inside the tail hides nothing that is shown
			l.files.children[backing.SegmentName(base)] = brokenFile(errors.New(f.String()), p.started)
		}
	}
	for _, f := range findings {
		if name := backing.SegmentName(f.From); f.Kind == catalog.RemoteStorage && l.files.children[name] == nil {
			l.files.children[name] = brokenFile(errors.New(f.String()), p.started)
		}
		p.problems.note(f)
	}
	if log.Tail != nil {
		p.Log.Info("the newest records are only in the backup; `tierfs cat` reads them", "partition", p.path, "from", log.Tail.From, "to", log.Tail.Next-1)
	}
	return l
}

// smallFiles returns the files of a partition that need no request, by their relative paths.
func smallFiles(log *catalog.Log) map[string][]byte {
	files := map[string][]byte{}
	if log.Iggy.Listed != nil {
		maps.Copy(files, log.Iggy.Listed.Files)
	}
	for _, base := range log.Empty {
		files[backing.SegmentName(base)] = nil
	}
	if log.Layout != layout.Kafka {
		return files
	}
	maps.Copy(files, log.Kafka().Files())
	for _, base := range log.Empty {
		files[segment.FormatBaseOffset(base)+bucket.IndexSuffix], files[segment.FormatBaseOffset(base)+bucket.TimeIndexSuffix] = nil, nil
	}
	if len(log.Segments) > 0 && log.Start > log.Segments[0].Start {
		topic := catalog.TopicOf(log.Name)
		start := kafka.CheckpointEntry{Topic: topic, Partition: log.Name[len(topic)+1:], Offset: log.Start}
		files[bucket.LogStartFile] = kafka.FormatCheckpoint(start)
	}
	return files
}

func memoryFile(content []byte, modified time.Time) *entry {
	return &entry{
		id: fmt.Sprint(xxh3.Hash128(content)), size: int64(len(content)), modified: modified,
		open: func(context.Context) (readFunc, error) { return readMemory(content), nil },
	}
}

func readMemory(content []byte) readFunc {
	return func(_ context.Context, p []byte, off int64) error {
		copy(p, content[off:])
		return nil
	}
}

// brokenFile returns a file that cannot be opened. Its size is not zero, because many programs skip
// empty files.
func brokenFile(err error, modified time.Time) *entry {
	return &entry{id: "broken", size: 1, modified: modified, open: func(context.Context) (readFunc, error) {
		return nil, err
	}}
}

// find returns the entry with a name, or nil.
func (l *listing) find(ctx context.Context, name string) (*entry, error) {
	if e := l.files.children[name]; e != nil {
		return e, nil
	}
	base, _, ok := segment.ParseBaseOffset(name)
	e := l.files.children[backing.SegmentName(base)]
	if !ok || e == nil || e.segment == nil {
		return nil, nil
	}
	files, err := e.segment.sidecarFiles(ctx)
	if why := e.segment.unusable.Load(); err == nil && files[name] == nil && why != nil {
		// "No such file" would tell the caller that the segment has no aborted transactions.
		err = e.segment.wrap(*why)
	}
	return files[name], err
}

// list returns all entries by name.
func (l *listing) list(ctx context.Context) (map[string]*entry, error) {
	sidecars := make([]map[string]*entry, len(l.segments))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(listers)
	for i, s := range l.segments {
		g.Go(func() (err error) {
			sidecars[i], err = s.sidecarFiles(ctx)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all := map[string]*entry{}
	for _, files := range append(sidecars, l.files.children) {
		maps.Copy(all, files)
	}
	return all, nil
}

// sidecarFiles returns the index files and the producer snapshot of a segment, by name. If they are
// lost, the result is an index file that cannot be opened.
func (s *segmentFile) sidecarFiles(ctx context.Context) (map[string]*entry, error) {
	if s.log.Layout == layout.Generic {
		return nil, nil
	}
	infos, known := s.sidecars.Load(s.id)
	if !known && s.unusable.Load() == nil {
		listed, err := s.log.ListSidecars(ctx, s.index)
		switch {
		case err == nil:
			infos, _ = s.sidecars.LoadOrStore(s.id, listed)
		case objstore.IsOutage(err):
			return nil, s.wrap(err)
		default:
			s.unusable.Store(&err)
		}
	}
	stem := segment.FormatBaseOffset(s.Start)
	if infos == nil {
		return map[string]*entry{stem + bucket.IndexSuffix: brokenFile(s.wrap(*s.unusable.Load()), s.modified)}, nil
	}
	files := map[string]*entry{}
	for suffix, info := range infos.(map[string]remote.SidecarInfo) {
		open := func(ctx context.Context) (readFunc, error) { return s.openSidecar(ctx, suffix, info) }
		files[stem+suffix] = &entry{id: fmt.Sprint(info), size: info.Size, modified: s.modified, open: open}
	}
	return files, nil
}

// openSidecar downloads a sidecar file. It fails with errReplaced if the file differs from the
// listed one, because it comes from another copy or was rebuilt. The next lookup then finds it.
func (s *segmentFile) openSidecar(ctx context.Context, suffix string, listed remote.SidecarInfo) (readFunc, error) {
	files, err := s.log.Sidecars(ctx, s.index)
	if err != nil {
		return nil, s.wrap(err)
	}
	infos := remote.DescribeSidecars(files)
	s.sidecars.Store(s.id, infos)
	if infos[suffix] != listed {
		return nil, errReplaced
	}
	return readMemory(files[suffix]), nil
}
