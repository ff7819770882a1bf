package inventory

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Shared is a listing of the objects that several volumes have together. Its memory grows with the number of uploads, by some 300 bytes for each.
type Shared struct {
	uploads map[share.Stem]*sharedUpload
}

// sharedUpload is what the listing has of one upload.
type sharedUpload struct {
	stem      share.Stem
	partition string // begins the keys of its partition, without a slash at the end
	path      string // of the partition's directory, as far as keys keep it
	start     uint64
	digest    [16]byte
	id        marker.UploadID
	log, side int64 // sizes in bytes; 0: not there
	holds     []hold
}

// hold says that a volume needs an upload.
type hold struct {
	id   marker.HoldID
	put  time.Time // by the store's clock
	size int64     // of the ref, in bytes
}

// ListShared lists all that volumes share below a prefix of keys.
func ListShared(ctx context.Context, s objstore.Store, prefix string) (*Shared, error) {
	all := &Shared{uploads: map[share.Stem]*sharedUpload{}}
	return all, all.list(ctx, s, source.JoinKey(prefix, share.Dir)+"/")
}

// ListPartitions is ListShared for some partitions of a group of volumes, by the paths of their directories.
func ListPartitions(ctx context.Context, s objstore.Store, prefix, group string, paths []string) (*Shared, error) {
	all := &Shared{uploads: map[share.Stem]*sharedUpload{}}
	for _, path := range paths {
		if err := all.list(ctx, s, source.SharedKey(prefix, group, path)+"/"); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// SharedNames lists the directories of keys that a group of volumes has: one for each of Kafka's partitions, and the group's own. It asks at most once for each.
func SharedNames(ctx context.Context, s objstore.Store, prefix, group string) ([]string, error) {
	return directories(ctx, s, share.GroupDir(prefix, group), func(string) bool { return true })
}

func (all *Shared) list(ctx context.Context, s objstore.Store, below string) error {
	return objstore.EachPage(ctx, s, below, func(page []objstore.Info) error {
		for _, o := range page {
			all.add(o)
		}
		return nil
	})
}

func (all *Shared) add(o objstore.Info) {
	above, rest, _ := strings.Cut("/"+o.Key, "/"+share.Dir+"/")
	group, _, _ := strings.Cut(rest, "/")
	k, ok := share.ParseKey(share.GroupDir(strings.TrimPrefix(above, "/"), group), o.Key)
	if !ok || k.Kind == share.Claim {
		return
	}
	stem := k.Folder.Upload(k.Upload)
	u := all.uploads[stem]
	if u == nil {
		folder := string(k.Folder)
		u = &sharedUpload{stem: stem, partition: folder[:strings.LastIndexByte(folder, '/')], path: k.Partition, start: k.Start, digest: k.Digest, id: k.Upload}
		all.uploads[stem] = u
	}
	switch k.Kind {
	case share.Log:
		u.log = o.Size
	case share.Side:
		u.side = o.Size
	case share.Ref:
		u.holds = append(u.holds, hold{k.Hold, o.Modified, o.Size})
	}
}

// addShared gives each incarnation the shared uploads that the volume holds for it.
func (r *reader) addShared(ctx context.Context, all *stored, root *source.VolumeManifest) error {
	named := map[marker.HoldID]bool{}
	for _, l := range all.list() {
		if l.manifest == nil {
			continue
		}
		for _, rec := range l.manifest.Records {
			reg, ok := l.manifest.Registry[rec.Incarnation.String()]
			if !ok || !rec.Shared() {
				continue
			}
			named[rec.Hold] = true
			u := r.shared.uploads[share.Stem(reg.Stem(rec))]
			if u == nil { // the broker has deleted the segment since
				continue
			}
			if i := slices.IndexFunc(u.holds, func(h hold) bool { return h.id == rec.Hold }); i >= 0 {
				all.life(rec.Incarnation, reg).take(u, u.holds[i])
			}
		}
	}
	later, err := r.heldLater(ctx, all, root, named)
	for _, h := range later {
		all.lifeOf(h.sharedUpload, r.Prefix, r.Volume).take(h.sharedUpload, h.hold)
	}
	for _, l := range all.lives {
		l.sort()
	}
	return err
}

// heldUpload is an upload with the volume's hold.
type heldUpload struct {
	*sharedUpload
	hold
}

// heldLater returns the uploads that the volume holds and that no manifest names, because they are later. Whose a hold is its content says: that is read only of
// those that are not known to be older.
func (r *reader) heldLater(ctx context.Context, all *stored, root *source.VolumeManifest, named map[marker.HoldID]bool) ([]heldUpload, error) {
	var since time.Time // of partitions without a manifest
	if root != nil {
		since = all.manifest.Modified.Add(-lateManifest)
	}
	written := map[string]time.Time{}
	for _, l := range all.lives {
		if l.manifest != nil && l.shared != "" && l.written.After(written[l.shared]) {
			written[l.shared] = l.written.Add(-lateManifest)
		}
	}
	var asked []heldUpload
	for _, u := range r.shared.uploads {
		from, ok := written[u.partition]
		if !ok {
			from = since
		}
		for _, h := range u.holds {
			if !named[h.id] && u.log > 0 && !h.put.Before(from) && h.size > 0 && h.size <= share.MaxSignSize {
				asked = append(asked, heldUpload{u, h})
			}
		}
	}
	own := make([]bool, len(asked))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requests)
	for i, h := range asked {
		g.Go(func() error {
			b, err := objread.All(ctx, r.Store, h.stem.Ref(h.hold.id), h.hold.size)
			if errors.Is(err, objstore.ErrNotFound) { // it has just been given back
				return nil
			}
			own[i] = err == nil && share.VolumeOf(b) == all.dir
			return err
		})
	}
	err := g.Wait()
	var out []heldUpload
	for i, h := range asked {
		if own[i] {
			out = append(out, h)
		}
	}
	slices.SortFunc(out, func(a, b heldUpload) int {
		return cmp.Or(cmp.Compare(a.stem, b.stem), cmp.Compare(a.hold.id, b.hold.id))
	})
	return out, err
}

// list returns the incarnations in a fixed order.
func (all *stored) list() []*life {
	out := make([]*life, 0, len(all.lives))
	for _, l := range all.lives {
		out = append(out, l)
	}
	slices.SortFunc(out, func(a, b *life) int { return slices.Compare(a.id[:], b.id[:]) })
	return out
}

// life returns the incarnation, with what a registry says of it.
func (all *stored) life(id marker.Incarnation, reg source.Registration) *life {
	l := all.lives[id]
	if l == nil {
		l = &life{id: id, path: reg.Path, prefix: reg.Prefix}
		all.lives[id] = l
	}
	l.shared = cmp.Or(l.shared, reg.Shared)
	return l
}

// lifeOf returns the last incarnation of the partition that an upload is of. One that no manifest has is made up: nothing else names it.
func (all *stored) lifeOf(u *sharedUpload, prefix, volume string) (last *life) {
	for _, l := range all.list() {
		if l.shared == u.partition && (last == nil || l.written.After(last.written)) {
			last = l
		}
	}
	if last != nil {
		return last
	}
	id := marker.NewIncarnation()
	return all.life(id, source.Registration{Path: u.path, Prefix: source.PartitionKey(prefix, volume, u.path, id), Shared: u.partition})
}

// take adds a shared upload. What counts as its time is when this volume took it.
func (l *life) take(u *sharedUpload, h hold) {
	if u.log <= 0 || slices.ContainsFunc(l.uploads, func(have upload) bool { return have.id == u.id && have.start == u.start }) {
		return
	}
	one := upload{start: u.start, id: u.id, log: u.log, stored: h.put, stem: u.stem, hold: h.id, digest: u.digest}
	if u.side > 0 {
		one.beside = []Beside{{source.SideSuffix, u.side}}
	}
	l.uploads = append(l.uploads, one)
	if h.put.After(l.last) {
		l.last = h.put
	}
}

// TopicIn returns the id of the topic that Kafka's partition.metadata says; "": it says none.
func TopicIn(metadata []byte) string {
	_, id, _ := strings.Cut(string(metadata), "topic_id:")
	return strings.TrimSpace(id)
}

// ofOneTopic removes shared uploads of a topic that was deleted before one of the same name was made: what volumes share lies in one place for both.
func ofOneTopic(all []candidate) []candidate {
	var last candidate
	for _, c := range all {
		if c.topicID != "" && c.up.stored.After(last.up.stored) {
			last = c
		}
	}
	return slices.DeleteFunc(all, func(c candidate) bool {
		return c.up.stem != "" && c.topicID != "" && c.topicID != last.topicID
	})
}
