package catalog

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// RemnantKind says why the store may have records that Kafka has removed.
type RemnantKind string

// These are the kinds of remnants.
const (
	Unreported   RemnantKind = "unreported"   // the volume has a replica, and has reported no later removals
	InHistory    RemnantKind = "history"      // backup.history keeps them
	InRemoved    RemnantKind = "removed"      // backup.keep_deleted keeps them
	InStray      RemnantKind = "stray"        // the broker has set their directory aside
	BelowStart   RemnantKind = "below_start"  // their segment is still in a log
	InCopy       RemnantKind = "copy"         // an attached topic or a clone has them
	InPack       RemnantKind = "pack"         // see [tail.Erasure]
	InUnnamed    RemnantKind = "deleting"     // no manifest names their upload
	InUnknown    RemnantKind = "unknown"      // the store does not say what a volume's objects have
	InEarlierUse RemnantKind = "earlier_disk" // an earlier volume of the name has left them
)

// ReportingLag is how much earlier than the date of an object Kafka may have removed what it does not mention.
const ReportingLag = bucket.HeartbeatTimeout

// A Remnant is a reason to assume that the store has records that Kafka has removed.
type Remnant struct {
	Kind   RemnantKind
	Volume *Volume // may be nil
	// Since is the earliest time at which the log can have dropped their segment. It is zero if that is unknown.
	Since time.Time
	// CopyID is the id of the attached topic in whose log the records still are, or "".
	CopyID string
	// TopicID, Partition and Offset locate the first record. They are set only if a recovery point with that
	// offset in the log shows that Kafka had not removed the records.
	TopicID, Partition string
	Offset             uint64
}

// remnantSearch is the state of one call of [Catalog.Remnants].
type remnantSearch struct {
	*Catalog
	folders map[string]*folder // by name

	mu    sync.Mutex // guards found
	found map[string][]Remnant
}

// folder is the key directories with one name. Partitions with long names can share it.
type folder struct {
	partitions map[string]bool
	roots      []string           // of shared uploads
	private    map[string]*Volume // by key directory
}

// Remnants returns the remnants of the Kafka topics in the catalog's scope, by name. Those under [tail.AnyTopic]
// concern every topic. It lists the uploads, so that an upload counts unless a log is known to have it.
func (c *Catalog) Remnants(ctx context.Context) (map[string][]Remnant, error) {
	s := &remnantSearch{Catalog: c, folders: map[string]*folder{}, found: map[string][]Remnant{}}
	for _, v := range c.volumes {
		s.addVolume(v)
	}
	if err := s.findFolders(ctx); err != nil {
		return nil, err
	}
	return s.found, each(ctx, slices.Sorted(maps.Keys(s.folders)), s.addFolder)
}

func (s *remnantSearch) add(topic string, r Remnant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found[topic] = append(s.found[topic], r)
}

// folderOf returns the folder of a directory, or a detached one if the search omits that directory.
func (s *remnantSearch) folderOf(dir string) *folder {
	partition, _, _ := partitionName(dir)
	if bucket.Truncated(dir) {
		partition = dir
	}
	name := path.Base(bucket.SharedIn("", partition))
	f := cmp.Or(s.folders[name], &folder{partitions: map[string]bool{}, private: map[string]*Volume{}})
	if partition != "" && LayoutOf(partition) == layout.Kafka && s.opt.Scope.Selects(partition) {
		s.folders[name] = f
	}
	return f
}

// addVolume adds the remnants that need no request.
func (s *remnantSearch) addVolume(v *Volume) {
	reported := v.manifestStamp.date()
	for _, b := range v.backups {
		s.addBackup(b)
		if !b.earlier {
			reported = latest(reported, b.view.Load().at.date())
		}
	}
	isUnusable := func(f Finding) bool { return f.Kind == BadObject || f.Kind == Unsupported }
	if v.hasStrayPacks || slices.ContainsFunc(v.Findings, isUnusable) {
		s.add(tail.AnyTopic, Remnant{Kind: InUnknown, Volume: v})
	}

	for name := range v.removals {
		s.folderOf(name).partitions[name] = true
	}
	for name, dirs := range v.dirs {
		s.folderOf(name).partitions[name] = true
		switch i := slices.IndexFunc(dirs, func(d *directory) bool { return d.current }); {
		case i < 0:
		case v.Clone():
			s.add(TopicOf(name), Remnant{Kind: InCopy, Volume: v})
		default:
			s.add(TopicOf(name), Remnant{Kind: Unreported, Volume: v, Since: lagged(reported)})
		}
	}
}

// lagged subtracts [ReportingLag] from a time that is known.
func lagged(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Add(-ReportingLag)
}

func (s *remnantSearch) addBackup(b *backup) {
	view := b.view.Load()
	add := func(topic string, r Remnant) {
		r.Volume = b.volume
		if b.earlier {
			r.Kind = InEarlierUse
		}
		s.add(topic, r)
	}
	if view.Erasure == nil {
		add(tail.AnyTopic, Remnant{Kind: InUnknown})
		return
	}

	for topic, since := range view.Erasure.Topics {
		if topic == tail.AnyTopic {
			since = time.Time{}
		}
		add(topic, Remnant{Kind: InPack, Since: since})
	}
	for _, r := range view.History {
		if len(r.Pieces) > 0 {
			add(TopicOf(r.Name), Remnant{Kind: InHistory, Since: r.InLog})
		}
	}
	for _, p := range view.Partitions {
		hasPieces := len(p.Pieces) > 0
		switch {
		case !p.Removed.IsZero() && hasPieces:
			add(TopicOf(p.Name), Remnant{Kind: InRemoved, Since: p.InLog})
		case !p.Removed.IsZero():
		case hasPieces, !p.InLog.IsZero(): // the rounds may have failed since, while the manifests have continued
			add(TopicOf(p.Name), Remnant{Kind: Unreported, Since: cmp.Or(p.InLog, lagged(view.at.date()))})
		}
		if hasPieces && p.Removed.IsZero() && p.Pieces[0].From < p.Start {
			add(TopicOf(p.Name), Remnant{Kind: BelowStart, TopicID: p.TopicID, Partition: p.Name, Offset: p.Pieces[0].From})
		}
	}
}

// findFolders lists the key directories of all groups and volumes.
func (s *remnantSearch) findFolders(ctx context.Context) error {
	list := func(ctx context.Context, dir string, note func(*folder, string)) error {
		names, err := bucket.PagerBelow(s.opt.Store, dir).Directories(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, name := range names {
			note(s.folderOf(name), bucket.JoinKey(dir, name))
		}
		return err
	}
	err := each(ctx, s.groups, func(ctx context.Context, group string) error {
		return list(ctx, bucket.GroupDir(s.opt.SharePrefix, group), func(f *folder, root string) { f.roots = append(f.roots, root) })
	})
	if err != nil {
		return err
	}
	return each(ctx, s.volumes, func(ctx context.Context, v *Volume) error {
		return list(ctx, v.dir, func(f *folder, dir string) { f.private[dir] = v })
	})
}

// addFolder adds the remnants in the manifests of a folder's partitions, and the uploads that they do not name.
func (s *remnantSearch) addFolder(ctx context.Context, name string) error {
	f := s.folders[name]
	m := &manifestSearch{remnantSearch: s, named: map[string]bool{}, copies: map[string]Remnant{}}
	for partition := range f.partitions {
		if err := m.addPartition(ctx, partition); err != nil {
			return err
		}
	}
	if len(f.partitions) == 0 {
		f.partitions[name] = true
	}

	owners, err := s.listFolder(ctx, f)
	if err != nil {
		return err
	}
	for u, owner := range owners {
		if u.size == 0 || m.named[u.stem] {
			continue
		}
		for partition := range f.partitions {
			if err := m.addUnnamed(ctx, partition, u, owner); err != nil {
				return err
			}
		}
	}
	return nil
}

// listFolder returns the uploads of a folder, each with its volume, or with nil if it is shared.
func (s *remnantSearch) listFolder(ctx context.Context, f *folder) (map[*upload]*Volume, error) {
	owners := map[*upload]*Volume{}
	for _, root := range f.roots {
		err := eachSharedPartition(ctx, bucket.PagerBelow(s.opt.Store, root), func(uploads []*upload) error {
			for _, u := range uploads {
				owners[u] = nil
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for dir, v := range f.private {
		dirs, err := listPrivate(ctx, bucket.PagerBelow(s.opt.Store, dir), v.dir)
		if err != nil {
			return nil, err
		}
		for _, d := range dirs {
			for _, u := range d.uploads {
				owners[u] = v
			}
		}
	}
	return owners, nil
}

// manifestSearch has what the manifests of a folder's partitions say about its uploads.
type manifestSearch struct {
	*remnantSearch
	named     map[string]bool    // by stem
	copies    map[string]Remnant // for the uploads that are in the log of an attached topic of the same name
	compacted bool
}

// addUnnamed adds an upload that is pending deletion, or that only a reference keeps. owner may be nil.
func (m *manifestSearch) addUnnamed(ctx context.Context, partition string, u *upload, owner *Volume) (err error) {
	r := cmp.Or(m.copies[u.stem], Remnant{Kind: InUnnamed, Volume: owner})
	r.Since = lagged(u.stored) // a volume uploads only the segments that are in its log
	if !m.compacted {
		r.Partition, r.Offset = partition, u.start
		r.TopicID, err = m.topicOf(ctx, u)
	}
	for i := 0; i < len(u.refs) && r.Kind == InUnnamed && err == nil; i++ {
		ref := &u.refs[i]
		err = m.identify(ctx, u, ref)
		if ref.shift != 0 {
			r.Kind, r.Volume = InCopy, nil
		} else if r.Volume == nil || r.Volume.Running {
			r.Volume = ref.nameOwner
		}
	}
	m.add(TopicOf(partition), r)
	return err
}

// addPartition reads all manifests of a partition.
func (m *manifestSearch) addPartition(ctx context.Context, name string) error {
	for _, v := range m.volumes {
		topicIDs := map[string]bool{}
		var finals []objstore.Info
		for _, d := range v.dirs[name] {
			topicIDs[d.topicID] = true
			if err := m.addDirectory(ctx, v, name, d); err != nil {
				return err
			}
		}
		for _, r := range v.removals[name] {
			topicIDs[r.topicID] = true
			finals = append(finals, r.object)
		}
		for id := range topicIDs {
			finals = append(finals, v.history[bucket.HashPartition(id, name)]...)
		}

		for _, o := range finals {
			final, _, err := readManifest[bucket.FinalManifest](ctx, m.opt.Store, o) // without it, its uploads are unnamed
			if err != nil {
				return err
			}
			if final != nil && len(final.Manifest.Records) > 0 {
				m.addFinal(v, name, final)
			}
		}
	}
	return nil
}

func (m *manifestSearch) addDirectory(ctx context.Context, v *Volume, name string, d *directory) error {
	if !d.current || v.Clone() {
		return nil
	}
	// An active segment counts too, because its upload would bring the records back into the store.
	if d.state != nil && d.state.start < v.logStartOf(name, d) {
		m.add(TopicOf(name), Remnant{Kind: BelowStart, Volume: v, TopicID: d.topicID, Partition: name, Offset: d.state.start})
	}
	manifest, _, err := readManifest[bucket.Manifest](ctx, m.opt.Store, v.manifests[d.inc])
	if manifest == nil || len(manifest.Records) == 0 {
		return err
	}

	m.compacted = m.compacted || manifest.Compacted
	if manifest.Compacted && len(v.backups) == 0 { // only a tail index says that the cleaner has not worked since
		m.add(TopicOf(name), Remnant{Kind: Unreported, Volume: v, Since: lagged(manifest.Written)})
	}
	for _, rec := range manifest.Records {
		reg := m.rebased(manifest.Registry[rec.Incarnation.String()])
		if reg.Shift == 0 {
			m.named[reg.Stem(rec)] = true
		} else {
			m.copies[reg.Stem(rec)] = Remnant{Kind: InCopy, CopyID: d.topicID}
		}
	}
	if d.stray {
		m.add(TopicOf(name), Remnant{Kind: InStray, Volume: v})
	} else if first := manifest.Records[0].Start; first < v.logStartOf(name, d) {
		m.add(TopicOf(name), Remnant{Kind: BelowStart, Volume: v, TopicID: d.topicID, Partition: name, Offset: first})
	}
	return nil
}

// logStartOf returns the highest log start offset that the volume has reported for a directory.
func (v *Volume) logStartOf(name string, d *directory) uint64 {
	start := d.logStart
	for _, b := range v.backups {
		for _, p := range b.view.Load().byName[name] {
			if p.TopicID == d.topicID {
				start = max(start, p.Start)
			}
		}
	}
	return start
}

func (m *manifestSearch) addFinal(v *Volume, name string, final *bucket.FinalManifest) {
	for _, rec := range final.Manifest.Records {
		m.named[m.rebased(final.Manifest.Registry[rec.Incarnation.String()]).Stem(rec)] = true
	}
	r := Remnant{Kind: InRemoved, Volume: v, Since: final.Removed}
	if h := final.History; h != nil {
		r.Kind, r.Since = InHistory, h.Began
		if len(h.Times) > 0 {
			r.Since = slices.MinFunc(h.Times, time.Time.Compare)
		}
	}
	m.add(TopicOf(name), r)
}

// hasStrayPacks reports whether a listing has a pack that its index should know, and does not.
func (c *Catalog) hasStrayPacks(v *Volume, listed tailKeys) bool {
	for key, o := range listed {
		at, id, isPack := tail.ParsePackKey(key)
		known, asOf := !isPack, c.opt.Now
		if i := slices.IndexFunc(v.backups, func(b *backup) bool { return b.Location == at }); i >= 0 {
			view := v.backups[i].view.Load()
			known = view.Packs[id] > 0 || view.Erasure == nil || !view.Erasure.Packs[id].Since.IsZero()
			asOf = view.at.stored
		}
		if !known && o.Modified.Before(lagged(asOf)) {
			return true
		}
	}
	return false
}
