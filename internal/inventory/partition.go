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

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// metadataFile is Kafka's file with the topic's id, in a partition's directory.
const metadataFile = "partition.metadata"

// partition describes a partition from what there is of its lives, the newest first; nil: nothing can be made of it.
func (r *reader) partition(ctx context.Context, path string, lives []*life) (*Partition, error) {
	newest := lives[0]
	m := newest.manifest
	own, others := lives[:1], lives[1:]
	if m != nil { // its records may name several incarnations
		own, others = nil, nil
		for _, l := range lives {
			if _, ok := m.Registry[l.id.String()]; ok || l == newest {
				own = append(own, l)
			} else {
				others = append(others, l)
			}
		}
	}
	log, err := r.logOf(ctx, own, m, newest.written)
	if err != nil {
		return nil, err
	}
	for _, l := range others {
		joined, err := r.continued(ctx, l, log)
		if err != nil {
			return nil, err
		}
		if joined == nil {
			r.leaveOut("%s: %d segments of an earlier directory of that name are not restored: the topic was made anew, or moved away and back", path, len(l.uploads))
			continue
		}
		log = joined
	}
	if len(log) == 0 {
		r.leaveOut("%s is not restored: none of its segments in the store is whole", path)
		return nil, nil
	}
	return r.assemble(ctx, path, newest, log)
}

// assemble makes the description of a partition from its segments.
func (r *reader) assemble(ctx context.Context, path string, newest *life, log []candidate) (*Partition, error) {
	p := &Partition{store: r.Store, log: log}
	p.Written, p.Path, p.Layout, p.Incarnation = newest.last, path, layout.Kafka, newest.id.String()
	p.Registry, p.Files = map[string]source.Registration{}, map[string][]byte{}
	last := log[len(log)-1]
	p.Next = last.End + 1
	if m := newest.manifest; m != nil && (last.up.stem == "" || last.topicID == TopicIn(m.Files[metadataFile])) {
		p.Empty = slices.DeleteFunc(slices.Clone(m.Empty), func(start uint64) bool { return start < log[0].Start || start > p.Next })
		if last.named == len(m.Records) {
			p.Next = max(p.Next, m.Next)
		}
		for name, content := range m.Files {
			p.Files[name] = content
		}
		p.Begin, p.Described = beginOf(m), true
		p.Missing = gapBefore(m, log[0])
	}
	for _, c := range log {
		p.Records, p.TopicID = append(p.Records, c.Record), cmp.Or(c.topicID, p.TopicID)
		p.Registry[c.Incarnation.String()] = registration(c.life)
	}
	p.Registry[newest.id.String()] = registration(newest)
	p.Missing = append(p.Missing, gaps(log)...)
	if first := log[0]; first.Shared() && first.named == 0 && first.Start > p.Begin {
		r.note("%s begins at offset %d, and no manifest says whether the broker had deleted what is before, or had not uploaded it yet. If `kafka-get-offsets.sh --time earliest` "+
			"says less, remove the directory through the mount before the broker starts: Kafka then copies it", path, first.Start)
	}
	epochs, err := p.epochs(ctx)
	if err != nil {
		return nil, fmt.Errorf("the epochs of its leaders: %w", err)
	}
	p.Files[EpochFile] = epochs
	return p, nil
}

// beginOf returns where the log began that a manifest describes: Next is there if its first segment is not in the store.
func beginOf(m *source.Manifest) uint64 {
	begin := m.Next
	for _, rec := range m.Records[:min(1, len(m.Records))] {
		begin = min(begin, rec.Start)
	}
	for _, start := range m.Empty[:min(1, len(m.Empty))] {
		begin = min(begin, start)
	}
	return begin
}

// logOf returns the segments of a partition that belong to its log.
func (r *reader) logOf(ctx context.Context, lives []*life, m *source.Manifest, written time.Time) ([]candidate, error) {
	named, topic := map[uploadKey]int{}, ""
	var described uint64 // below this offset the manifest names all that the broker needed then
	if m != nil {
		topic, described = TopicIn(m.Files[metadataFile]), m.Next
		for i, rec := range m.Records {
			named[uploadKey{rec.Incarnation, rec.UploadID}] = i + 1
			described = max(described, rec.Start)
		}
	}
	var mu sync.Mutex
	var all []candidate
	g, asking := errgroup.WithContext(ctx)
	g.SetLimit(requests)
	for _, l := range lives {
		for _, u := range l.uploads {
			n := named[uploadKey{l.id, u.id}]
			if u.log == 0 || n == 0 && u.start < described && !u.stored.After(written) {
				continue // not a whole upload, or one that the broker did not need any more
			}
			c := candidate{life: l, up: u, named: n}
			if n > 0 && m.Records[n-1].Size == u.log {
				c.Record, c.topicID, c.successor = m.Records[n-1], topic, successorOf(m, n-1)
				mu.Lock()
				all = append(all, c)
				mu.Unlock()
				continue
			}
			g.Go(func() (err error) {
				if err = r.head(asking, &c); err == nil && c.Size > 0 {
					mu.Lock()
					all = append(all, c)
					mu.Unlock()
				}
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return r.withoutCut(ctx, choose(ofOneTopic(all)))
}

// head asks the store for what it knows of a segment. One that is gone or cannot be right gets no size.
func (r *reader) head(ctx context.Context, c *candidate) error {
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	key := c.life.key(c.up, source.LogSuffix)
	info, err := r.Store.Head(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	rec, err := source.RecordOf(info.Metadata)
	if c.up.stem != "" { // it says who put it
		rec.Incarnation, rec.Hold, rec.Flags = c.life.id, c.up.hold, rec.Flags|marker.FlagShared
		if err == nil && rec.LogHash != c.up.digest {
			err = fmt.Errorf("%w: its digest is another one", source.ErrMetadata)
		}
	}
	if err == nil && (rec.Size != c.up.log || rec.Start != c.up.start || rec.UploadID != c.up.id || rec.Incarnation != c.life.id) {
		err = fmt.Errorf("%w: it says that it is another one", source.ErrMetadata)
	}
	if errors.Is(err, source.ErrMetadata) {
		r.leaveOut("%s is left out: %v", key, err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	c.Record, c.topicID, c.epochs = rec, info.Metadata[layout.TopicIDKey], epochsIn(info.Metadata[layout.LeaderEpochKey])
	return nil
}

// continued returns the log with the segments of an earlier life before it, or nil if they are of another topic, or of nothing that the log
// goes on from.
func (r *reader) continued(ctx context.Context, l *life, log []candidate) ([]candidate, error) {
	if len(log) == 0 || log[0].Start == 0 || l.uploads[0].start >= log[0].Start {
		return nil, nil
	}
	before, err := r.logOf(ctx, []*life{l}, l.manifest, l.written)
	if err != nil || len(before) == 0 || before[len(before)-1].End+1 != log[0].Start {
		return nil, err
	}
	if was, is := before[len(before)-1].topicID, log[0].topicID; was != "" && is != "" && was != is {
		return nil, nil
	}
	return append(before, log...), nil
}

// withoutCut removes segments that the broker has cut off the log, and whose offsets were then not written again as far. Their epochs
// tell: those of a log only rise. Two that one manifest names belong together.
func (r *reader) withoutCut(ctx context.Context, log []candidate) ([]candidate, error) {
	out := log[:0:0]
	var latest time.Time
	for _, c := range log {
		if len(out) > 0 && (c.named == 0 || out[len(out)-1].named == 0) && c.up.stored.Before(latest) {
			stale, err := r.older(ctx, c, out[len(out)-1])
			if err != nil {
				return nil, err
			}
			if stale {
				continue
			}
		}
		if c.up.stored.After(latest) {
			latest = c.up.stored
		}
		out = append(out, c)
	}
	return out, nil
}

// older reports whether a segment was written under an earlier leader than the one before it.
func (r *reader) older(ctx context.Context, c, before candidate) (bool, error) {
	if (c.Flags|before.Flags)&marker.FlagSums != 0 { // their batches cannot be read
		return false, nil
	}
	first, err := c.object(ctx, r.Store).header(0)
	if err != nil {
		return false, err
	}
	e := &epochScan{}
	if err := e.within(before.object(ctx, r.Store)); err != nil {
		return false, err
	}
	return len(e.found) > 0 && first.epoch < e.found[len(e.found)-1].Epoch, nil
}

// Cut removes everything behind the first gap.
func (p *Partition) Cut() {
	if len(p.Missing) == 0 {
		return
	}
	p.EndBefore(p.Missing[0].From)
}

// EndBefore removes everything from an offset on that is the start of a segment, or of a gap.
func (p *Partition) EndBefore(end uint64) {
	n := slices.IndexFunc(p.Records, func(rec marker.Record) bool { return rec.Start >= end })
	p.Records, p.log, p.Missing, p.Next = p.Records[:n], p.log[:n], nil, end
	p.Empty = slices.DeleteFunc(p.Empty, func(start uint64) bool { return start >= end })
	if epochs, err := ParseEpochs(p.Files[EpochFile]); err == nil {
		p.Files[EpochFile] = FormatEpochs(slices.DeleteFunc(epochs, func(e Epoch) bool { return e.Start >= end }))
	}
}
