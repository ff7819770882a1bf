package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// probe is an upload that no manifest names, with what a HEAD says of it.
type probe struct {
	*upload
	info objstore.Info
	rec  marker.Marker
	err  error // the metadata is unusable

	releasedBy ref // the last reference, if the upload is being deleted
}

// addUnnamed adds the uploads that are newer than the manifests, or whose manifests are lost.
func (col *collector) addUnnamed(ctx context.Context) error {
	unknown, err := col.dropOtherPartitions(ctx)
	if err != nil {
		return err
	}
	wanted, err := col.wantedDirs(ctx)
	if err != nil {
		return err
	}
	probes, err := col.probeUnnamed(ctx, func(u *upload) bool {
		if col.shiftOf(u) != 0 {
			return true
		}
		shared := u.private == nil && col.inPrefix(u) && !col.sourceRoots[u.root]
		mayBelong := wanted[u.private] || shared
		return mayBelong && !col.superseded(u) && !col.skipsRemoved(u)
	})
	if err != nil {
		return err
	}
	watermark := col.highestWatermark()
	var undecided, released []*probe
	for _, p := range probes {
		topic := p.info.Metadata[layout.TopicIDKey]
		switch {
		case col.shiftOf(p.upload) != 0:
			col.addProbed(p, nil)
		case remote.ShiftOf(p.info.Metadata) != 0: // only a manifest says which lineage has this copy
		case col.attached && col.storedTopicID == "": // Kafka has not created the topic, so this is the source's
		case topic != "" && col.storedTopicID != "" && topic != col.storedTopicID:
		case p.private == nil && !col.referencedByReplica(p):
			if !unknown[p.upload] {
				released = append(released, p)
			}
		case unknown[p.upload]:
			col.unattributed = append(col.unattributed, p)
		case p.private != nil && topic == "" && !col.isOwnDir(p.private):
			undecided = append(undecided, p)
		default:
			if p.onlyAdopted() && p.start >= watermark {
				col.unconfirmedEnd = max(col.unconfirmedEnd, p.rec.End+1)
			}
			col.storedTopicID = cmp.Or(col.storedTopicID, topic)
			col.addProbed(p, col.listing.owners[p.private])
		}
	}
	col.joinEarlierDirs(undecided)
	for _, p := range released {
		if err := col.addReleasedEpochs(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// addReleasedEpochs adds the leader epochs of an upload that the replicas have released: one of them is
// deleting it, or only clones still use it. They may be the store's only evidence of an election.
func (col *collector) addReleasedEpochs(ctx context.Context, p *probe) error {
	v := p.releasedBy.nameOwner // the disk that began the deletion may have been replaced since
	deleting := v != nil && !col.clones[v] && (v == col.q.volume || col.mayUse(v))
	adopted := p.onlyAdopted() && !col.q.alone
	counts := deleting || adopted
	if !counts || p.info.Metadata[layout.TopicIDKey] != col.storedTopicID {
		return nil
	}
	c := &Copy{Marker: p.rec, Registration: col.registrationOf(p), upload: p.upload}
	s := &Segment{Start: p.start, End: p.rec.End, Size: p.rec.Size, Copies: []*Copy{c}, epoch: kafka.NoEpoch}
	col.epochs.note(s, p.info.Metadata)
	if !col.scanner.selectForScan(s, col.scanner.scanFloor()) {
		return nil
	}
	return col.scanner.scanRun(ctx, []*Segment{s})
}

// probeUnnamed reads the metadata of the wanted uploads that no manifest names. It returns those
// whose metadata is usable, and reports the others.
func (col *collector) probeUnnamed(ctx context.Context, wanted func(*upload) bool) (usable []*probe, err error) {
	var probes []*probe
	for _, stem := range slices.Sorted(maps.Keys(col.listing.uploads)) {
		if u := col.listing.uploads[stem]; col.of[u] == nil && u.size > 0 && wanted(u) {
			probes = append(probes, &probe{upload: u})
		}
	}
	if err := each(ctx, probes, col.head); err != nil {
		return nil, err
	}
	for _, p := range probes {
		switch {
		case p.info.Size == 0: // deleted since the listing
		case errors.Is(p.err, remote.ErrNewerObject):
			col.add(Unsupported, p.start, Unbounded, "the segment at offset %d needs a newer tierfs: %s: %v", p.start, p.stem, p.err)
		case p.err != nil:
			col.keepsObjects = true
			col.add(BadObject, p.start, Unbounded, "an upload of the segment at offset %d is left out: %s: %v", p.start, p.stem, p.err)
		default:
			usable = append(usable, p)
		}
	}
	return usable, nil
}

// inPrefix reports whether a shared upload is under the prefix that the caller named.
func (req request) inPrefix(u *upload) bool {
	return req.c.rebased(bucket.Registration{Shared: u.root}).Shared == u.root
}

// isOwnDir reports whether private uploads belong to the directory that the query's volume had.
func (set *replicaSet) isOwnDir(l *privateDir) bool {
	if set.own == nil {
		return false
	}
	registered := set.own.manifest != nil && set.own.manifest.Registry[l.inc.String()].Prefix != ""
	return l.inc == set.own.inc || registered
}

// wantedDirs returns the private uploads that may be of this topic. One HEAD decides for all
// uploads of a directory that no manifest knows.
func (col *collector) wantedDirs(ctx context.Context) (map[*privateDir]bool, error) {
	wanted := map[*privateDir]bool{}
	for l, v := range col.listing.owners {
		hasDir := func(r *replica) bool { return r.inc == l.inc }
		wanted[l] = col.isOwnDir(l) || slices.ContainsFunc(col.replicas, hasDir)
		if wanted[l] || l.newest == nil {
			continue
		}
		newest := *l.newest // topicOf changes it, and parallel queries may share the listing
		topic, err := col.c.topicOf(ctx, &newest)
		if err != nil {
			return nil, err
		}
		if newest.copiedWith != 0 {
			continue
		}
		sameTopic := topic != "" && topic == col.storedTopicID
		assumedSame := topic == "" && v == col.q.volume
		wanted[l] = sameTopic || assumedSame
		if !wanted[l] && v == col.q.volume && v.manifestStamp.stored.IsZero() {
			col.leaveOut(len(l.uploads))
		}
	}
	return wanted, nil
}

func (col *collector) leaveOut(segments int) {
	col.keepsObjects = true
	col.add(LeftOut, 0, Unbounded, "the restore leaves out %s of an earlier directory of that name: the topic was recreated, or the partition moved away and back",
		english.Plural(segments, "segment", ""))
}

// superseded reports whether the own manifest had dropped a private upload when it was written.
// Epochs say the same more exactly, so this is only for a manifest without them.
func (set *replicaSet) superseded(u *upload) bool {
	if u.private == nil || !set.isOwnDir(u.private) || set.own.manifest == nil {
		return false
	}
	r := set.own.reports[len(set.own.reports)-1]
	markers := set.own.manifest.Records
	described := set.own.manifest.Next
	if len(markers) > 0 {
		described = max(described, markers[len(markers)-1].Start)
	}
	return len(r.epochs) == 0 && u.start < described && !u.stored.After(r.at.stored)
}

// head reads an upload's metadata, and identifies the owners of its references.
func (set *replicaSet) head(ctx context.Context, p *probe) (err error) {
	p.info, err = set.c.opt.Store.Head(ctx, p.stem+bucket.LogSuffix)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	p.rec, p.err = remote.MarkerOf(p.info.Metadata)
	if p.err != nil {
		return nil
	}
	if p.private == nil {
		p.rec.Flags |= marker.FlagShared
	}
	otherDigest := p.private == nil && p.rec.LogHash != p.digest
	otherDir := p.private != nil && p.rec.Incarnation != p.private.inc
	if p.rec.Start != p.start || p.rec.UploadID != p.id || otherDigest || otherDir {
		p.err = fmt.Errorf("%w: it describes another upload", remote.ErrMetadata)
	}
	if p.released() {
		return set.c.readWriter(ctx, *p.notice, &p.releasedBy)
	}
	for i := range p.refs {
		if err := set.c.identify(ctx, p.upload, &p.refs[i]); err != nil {
			return err
		}
	}
	return nil
}

// referencedByReplica reports whether a shared upload may belong to this lineage. A legacy clone
// (see isLegacyClone) uploads into the original's group, and only the references tell its uploads
// apart.
func (col *collector) referencedByReplica(p *probe) bool {
	if col.segments[segmentKey{p.start, p.digest}] != nil { // the same bytes as a replica has
		return true
	}
	refs := slices.DeleteFunc(slices.Clone(p.refs), func(r ref) bool { return r.shift != 0 })
	if col.q.alone {
		return slices.ContainsFunc(refs, func(r ref) bool { return r.volume == col.q.volume })
	}
	if len(refs) < len(p.refs) && p.onlyAdopted() {
		return !p.pendingDeletion // an attached topic keeps the upload, whether or not a clone has adopted it
	}
	if len(refs) == 0 {
		return !p.pendingDeletion
	}
	return slices.ContainsFunc(refs, func(r ref) bool {
		v := r.volume
		if v == nil {
			return !r.foreign
		}
		if v == col.q.volume {
			return true
		}
		return !v.Clone() && !col.clones[v] && !col.mayBeLegacyClone(v)
	})
}

// onlyAdopted reports whether an upload has references, and all are those of attached topics or of
// clones that have adopted it.
func (p *probe) onlyAdopted() bool {
	other := func(r ref) bool { return r.shift == 0 && !p.adoptedByClone(r) }
	return len(p.refs) > 0 && !slices.ContainsFunc(p.refs, other)
}

// adoptedByClone reports whether a reference is that of a clone which has not stored the upload.
func (p *probe) adoptedByClone(r ref) bool {
	if r.volume == nil || r.volume.Owner.CloneOf == "" {
		return false
	}
	_, stored := r.volume.manifests[p.rec.Incarnation]
	return !stored
}

func (col *collector) registrationOf(p *probe) *bucket.Registration {
	reg := &bucket.Registration{Path: col.q.name, Layout: col.layout, Shared: p.root, Shift: col.shiftOf(p.upload)}
	if p.private != nil {
		reg.Path, reg.Prefix = p.private.path, p.private.prefix
	}
	return reg
}

func (col *collector) addProbed(p *probe, owner *Volume) {
	reg := col.registrationOf(p)
	s := col.segment(p.rec)
	col.noteCompaction(s, p.info.Metadata)
	if reg.Shift == 0 {
		col.epochs.note(s, p.info.Metadata)
	}
	if p.info.Archived {
		col.of[p.upload], s.lost = s, p.stem+bucket.LogSuffix+": "+objstore.ErrArchived.Error()
		s.damaged = true
		return
	}
	if c := col.addCopy(s, p.upload, p.rec, reg, owner); c != nil && col.q.volume != nil {
		isOwn := func(r ref) bool { return r.volume == col.q.volume && r.shift == reg.Shift }
		c.own = c.own || slices.ContainsFunc(p.refs, isOwn)
	}
}

// joinEarlierDirs adds the uploads without a topic id from the volume's earlier directories, if
// they end exactly where the log begins. The directory then only got a new incarnation.
func (col *collector) joinEarlierDirs(undecided []*probe) {
	for len(undecided) > 0 {
		first := Unbounded
		for key := range col.segments {
			first = min(first, key.start)
		}
		ends := map[*privateDir]uint64{}
		for _, p := range undecided {
			ends[p.private] = max(ends[p.private], p.rec.End)
		}
		i := slices.IndexFunc(undecided, func(p *probe) bool { return ends[p.private]+1 == first })
		if i < 0 {
			col.leaveOut(len(undecided))
			return
		}
		joined := undecided[i].private
		undecided = slices.DeleteFunc(undecided, func(p *probe) bool {
			if p.private == joined {
				col.addProbed(p, col.q.volume)
			}
			return p.private == joined
		})
	}
}
