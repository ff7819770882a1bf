package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// probe is an upload that no manifest names, with what a HEAD says of it.
type probe struct {
	*upload
	info objstore.Info
	rec  marker.Record
	err  error // the metadata is unusable

	releasedBy ref // the last reference, if the upload is being deleted
}

// addUnnamed adds the uploads that are newer than the manifests, or whose manifests are lost.
func (m *merge) addUnnamed(ctx context.Context, owners map[*privateDir]*Volume) error {
	unknown, err := m.dropOtherPartitions(ctx)
	if err != nil {
		return err
	}
	wanted, err := m.wantedDirs(ctx, owners)
	if err != nil {
		return err
	}
	probes, err := m.probeUnnamed(ctx, func(u *upload) bool {
		return m.shiftOf(u) != 0 || (wanted[u.private] || u.private == nil && m.inPrefix(u) && !m.sourceRoots[u.root]) && !m.superseded(u)
	})
	if err != nil {
		return err
	}
	var undecided []*probe
	for _, p := range probes {
		topic := p.info.Metadata[layout.TopicIDKey]
		switch {
		case m.shiftOf(p.upload) != 0:
			m.addProbed(p, nil)
		case remote.ShiftOf(p.info.Metadata) != 0: // only a manifest says which history has this copy
		case m.attached && m.TopicID == "": // Kafka has not created the topic, so this is the source's
		case topic != "" && m.TopicID != "" && topic != m.TopicID:
		case p.private == nil && !m.referencedBySource(p):
			if !unknown[p.upload] {
				m.addReleasedEpochs(p)
			}
		case unknown[p.upload]:
			m.unattributed = append(m.unattributed, p)
		case p.private != nil && topic == "" && !m.isOwnDir(p.private):
			undecided = append(undecided, p)
		default:
			m.TopicID = cmp.Or(m.TopicID, topic)
			m.addProbed(p, owners[p.private])
		}
	}
	m.joinEarlierDirs(undecided)
	return nil
}

// addReleasedEpochs adds the leader epochs of an upload that a replica is deleting. They may be the
// store's only evidence of an election.
func (m *merge) addReleasedEpochs(p *probe) {
	v := p.releasedBy.volume
	if v == nil || m.clones[v] || v != m.q.Volume && !m.mayUse(v) || p.info.Metadata[layout.TopicIDKey] != m.TopicID {
		return
	}
	m.witnesses = append(m.witnesses, parseEpochList(p.info.Metadata[layout.LeaderEpochKey]))
}

// probeUnnamed reads the metadata of the wanted uploads that no manifest names. It returns those
// whose metadata is usable, and reports the others.
func (m *merge) probeUnnamed(ctx context.Context, wanted func(*upload) bool) (usable []*probe, err error) {
	var probes []*probe
	for _, stem := range slices.Sorted(maps.Keys(m.uploads)) {
		if u := m.uploads[stem]; m.of[u] == nil && u.size > 0 && wanted(u) {
			probes = append(probes, &probe{upload: u})
		}
	}
	if err := each(ctx, probes, m.head); err != nil {
		return nil, err
	}
	for _, p := range probes {
		switch {
		case p.info.Size == 0: // deleted since the listing
		case errors.Is(p.err, remote.ErrLaterObject):
			m.add(Unsupported, p.start, Unbounded, "the segment at offset %d needs a newer tierfs: %s: %v", p.start, p.stem, p.err)
		case p.err != nil:
			m.KeepsObjects = true
			m.add(BadObject, p.start, Unbounded, "an upload of the segment at offset %d is left out: %s: %v", p.start, p.stem, p.err)
		default:
			usable = append(usable, p)
		}
	}
	return usable, nil
}

// inPrefix reports whether a shared upload is under the prefix that the caller named.
func (m *merge) inPrefix(u *upload) bool {
	return m.c.rebased(storefmt.Registration{Shared: u.root}).Shared == u.root
}

// isOwnDir reports whether private uploads belong to the directory that the query's volume had.
func (m *merge) isOwnDir(l *privateDir) bool {
	if m.own == nil {
		return false
	}
	return l.inc == m.own.inc || m.own.manifest != nil && m.own.manifest.Registry[l.inc.String()].Prefix != ""
}

// wantedDirs returns the private uploads that may be of this topic. One HEAD decides for all
// uploads of a directory that no manifest knows.
func (m *merge) wantedDirs(ctx context.Context, owners map[*privateDir]*Volume) (map[*privateDir]bool, error) {
	wanted := map[*privateDir]bool{}
	for l, v := range owners {
		wanted[l] = m.isOwnDir(l) || slices.ContainsFunc(m.replicas, func(r *replica) bool { return r.inc == l.inc })
		if wanted[l] || l.newest == nil {
			continue
		}
		topic, err := m.c.topicOf(ctx, l.newest)
		if err != nil {
			return nil, err
		}
		if l.newest.copiedWith != 0 {
			continue
		}
		wanted[l] = topic != "" && topic == m.TopicID || topic == "" && v == m.q.Volume
		if !wanted[l] && v == m.q.Volume && v.described.stored.IsZero() {
			m.leaveOut(len(l.uploads))
		}
	}
	return wanted, nil
}

func (m *merge) leaveOut(segments int) {
	m.KeepsObjects = true
	m.add(LeftOut, 0, Unbounded, "the restore leaves out %s of an earlier directory of that name: the topic was recreated, or the partition moved away and back",
		english.Plural(segments, "segment", ""))
}

// superseded reports whether the own manifest had dropped a private upload when it was written.
// Epochs say the same more exactly, so this is only for a manifest without them.
func (m *merge) superseded(u *upload) bool {
	if u.private == nil || !m.isOwnDir(u.private) || m.own.manifest == nil {
		return false
	}
	r := m.own.reports[len(m.own.reports)-1]
	records := m.own.manifest.Records
	described := m.own.manifest.Next
	if len(records) > 0 {
		described = max(described, records[len(records)-1].Start)
	}
	return len(r.epochs) == 0 && u.start < described && !u.stored.After(r.at.stored)
}

// head reads an upload's metadata, and identifies the owners of its references.
func (m *merge) head(ctx context.Context, p *probe) (err error) {
	p.info, err = m.c.opt.Store.Head(ctx, p.stem+storefmt.LogSuffix)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	p.rec, p.err = remote.RecordOf(m.c.opt.Store, p.info.Metadata)
	if p.err != nil {
		return nil
	}
	if p.rec.Start != p.start || p.rec.UploadID != p.id || p.private == nil && p.rec.LogHash != p.digest || p.private != nil && p.rec.Incarnation != p.private.inc {
		p.err = fmt.Errorf("%w: it describes another upload", remote.ErrMetadata)
	}
	if p.released() {
		return m.c.readWriter(ctx, *p.notice, &p.releasedBy)
	}
	for i := range p.refs {
		if err := m.c.identify(ctx, p.upload, &p.refs[i]); err != nil {
			return err
		}
	}
	return nil
}

// referencedBySource reports whether a shared upload may belong to this history. A legacy clone
// (see isLegacyClone) uploads into the original's group, and only the references tell its uploads
// apart.
func (m *merge) referencedBySource(p *probe) bool {
	if m.segments[segmentKey{p.start, p.digest}] != nil { // the same bytes as a replica has
		return true
	}
	refs := slices.DeleteFunc(slices.Clone(p.refs), func(r ref) bool { return r.shift != 0 })
	if m.q.Alone {
		return slices.ContainsFunc(refs, func(r ref) bool { return r.volume == m.q.Volume })
	}
	return len(refs) == 0 && !p.pendingDeletion || slices.ContainsFunc(refs, func(r ref) bool {
		v := r.volume
		if v == nil {
			return !r.foreign
		}
		twin := len(v.dirs[m.Name]) == 0 && slices.ContainsFunc(m.replicas, func(r *replica) bool { return v.sameNode(r.volume) && v.Running && r.volume.Running })
		return v == m.q.Volume || !v.Clone() && !m.clones[v] && !twin
	})
}

func (m *merge) addProbed(p *probe, owner *Volume) {
	reg := &storefmt.Registration{Path: m.Name, Layout: m.Layout, Shared: p.root, Shift: m.shiftOf(p.upload)}
	if p.private != nil {
		reg.Path, reg.Prefix = p.private.path, p.private.prefix
	} else {
		p.rec.Flags |= marker.FlagShared
	}
	s := m.segment(p.rec)
	m.noteCompaction(s, p.info.Metadata)
	if epochs := parseEpochList(p.info.Metadata[layout.LeaderEpochKey]); len(epochs) > 0 && reg.Shift == 0 {
		m.witnesses = append(m.witnesses, epochs)
		s.epoch = history(epochs).at(s.End)
		if epochs[0].Start > s.Start {
			s.trimmedEpochs = epochs
		}
	}
	if p.info.Archived {
		m.of[p.upload], s.lost = s, p.stem+storefmt.LogSuffix+": "+objstore.ErrArchived.Error()
		s.damaged = true
		return
	}
	if c := m.addCopy(s, p.upload, p.rec, reg, owner); c != nil && m.q.Volume != nil {
		c.own = c.own || slices.ContainsFunc(p.refs, func(r ref) bool { return r.volume == m.q.Volume && r.shift == reg.Shift })
	}
}

// joinEarlierDirs adds the uploads without a topic id from the volume's earlier directories, if
// they end exactly where the log begins. The directory then only got a new incarnation.
func (m *merge) joinEarlierDirs(undecided []*probe) {
	for len(undecided) > 0 {
		first := Unbounded
		for key := range m.segments {
			first = min(first, key.start)
		}
		ends := map[*privateDir]uint64{}
		for _, p := range undecided {
			ends[p.private] = max(ends[p.private], p.rec.End)
		}
		i := slices.IndexFunc(undecided, func(p *probe) bool { return ends[p.private]+1 == first })
		if i < 0 {
			m.leaveOut(len(undecided))
			return
		}
		joined := undecided[i].private
		undecided = slices.DeleteFunc(undecided, func(p *probe) bool {
			if p.private == joined {
				m.addProbed(p, m.q.Volume)
			}
			return p.private == joined
		})
	}
}
