package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// findSegments collects every segment of the topic's partition that a manifest names or a listing
// shows, with its copies.
func (m *merge) findSegments(ctx context.Context) error {
	owners, err := m.listCandidates(ctx)
	if err != nil {
		return err
	}
	for _, r := range m.replicas {
		if err := m.addNamed(ctx, r); err != nil {
			return err
		}
	}
	if err := m.addUnnamed(ctx, owners); err != nil {
		return err
	}
	if err := m.rescueMarked(ctx); err != nil {
		return err
	}
	if err := m.scanEpochs(ctx); err != nil {
		return err
	}
	m.joinEncryptedCopies()
	m.joinServedCopies()
	return nil
}

// rescueMarked gives a segment without a usable copy an upload that is marked as damaged, if its
// bytes are right: a repair also marks an upload for its sidecar. No volume can take a reference on
// such an upload, so it is only of use to one that downloads it.
func (m *merge) rescueMarked(ctx context.Context) error {
	for _, c := range m.marked {
		s := m.of[c.upload]
		if len(s.Copies) > 0 || !m.q.Download {
			continue
		}
		err := m.readCopy(ctx, c, func(r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		})
		if err == nil {
			s.Copies = append(s.Copies, c)
		} else if !unreadable(err) && !errors.Is(err, errDigest) {
			return err
		}
	}
	return nil
}

// listCandidates lists the prefixes that may have uploads that no manifest names. It returns the
// owners of the private uploads.
func (m *merge) listCandidates(ctx context.Context) (map[*privateDir]*Volume, error) {
	owners := map[*privateDir]*Volume{}
	for _, v := range m.c.volumes {
		if !m.mayHavePrivate(v) {
			continue
		}
		privateDirs := v.privateDirs[m.Name]
		// Since the first listing, an upload may have replaced the pack that a retry has not found.
		if v.privateDirs == nil || len(m.tails) > 0 && len(m.q.unusable) > 0 {
			var err error
			if privateDirs, err = listPrivate(ctx, m.lister(false), v.dir, path.Dir(storefmt.PartitionKey("", v.dir, m.Name, marker.Incarnation{}))+"/"); err != nil {
				return nil, err
			}
		}
		for _, l := range privateDirs {
			owners[l] = v
			m.addLife(l)
		}
	}
	var roots []string
	for _, r := range m.replicas {
		if r.manifest != nil {
			for _, reg := range r.manifest.Registry {
				if reg.Shift == 0 {
					roots = append(roots, m.c.rebased(reg).Shared)
				}
			}
		}
		roots = append(roots, r.shared)
	}
	if roots = slices.DeleteFunc(roots, func(root string) bool { return root == "" }); len(roots) == 0 {
		for _, group := range m.c.groupsOf(cmp.Or(m.q.Group, m.q.Cluster)) {
			roots = append(roots, storefmt.SharedKey(m.c.opt.SharePrefix, group, m.Name))
		}
	}
	for _, root := range roots {
		if err := m.listRoot(ctx, root); err != nil {
			return nil, err
		}
	}
	return owners, nil
}

// mayHavePrivate reports whether a volume's own prefix has to be listed for the partition.
func (m *merge) mayHavePrivate(v *Volume) bool {
	if v == m.q.Volume {
		return true
	}
	i := slices.IndexFunc(m.replicas, func(r *replica) bool { return r.volume == v })
	if i < 0 {
		// Only its objects can say that it has the partition, if it has no manifest, or if the partition
		// is newer than the manifests of the known replicas.
		isNew := len(m.replicas) > 0 && !slices.ContainsFunc(m.replicas, func(r *replica) bool { return r.listed || r.manifest != nil })
		return m.TopicID != "" && m.mayUse(v) && !m.clones[v] && (v.described.stored.IsZero() || isNew) && !v.Seen.IsZero()
	}
	manifest := m.replicas[i].manifest
	return manifest == nil || len(manifest.Records) == 0 || !manifest.Records[len(manifest.Records)-1].Shared()
}

func (m *merge) addLife(l *privateDir) {
	m.listed[l.prefix] = len(l.uploads)
	for _, u := range l.uploads {
		m.uploads[u.stem] = u
	}
}

// listRoot lists the shared uploads of the partition in one group, once.
func (m *merge) listRoot(ctx context.Context, root string) error {
	if _, done := m.listed[root]; done {
		return nil
	}
	m.listed[root] = 0
	return eachSharedPartition(ctx, m.lister(true), root+"/", func(uploads []*upload) error {
		m.listed[root] += len(uploads)
		for _, u := range uploads {
			m.uploads[u.stem] = u
		}
		return nil
	})
}

// locate returns the upload that a record names, or nil.
func (m *merge) locate(ctx context.Context, reg *storefmt.Registration, rec marker.Record) (*upload, error) {
	if rec.Shared() {
		err := m.listRoot(ctx, reg.Shared)
		return m.uploads[reg.Stem(rec)], err
	}
	if _, done := m.listed[reg.Prefix]; !done {
		m.listed[reg.Prefix] = 0
		privateDirs, err := listPrivate(ctx, m.lister(true), volumeDirOf(*reg), reg.Prefix+"/")
		if err != nil {
			return nil, err
		}
		for _, l := range privateDirs {
			m.addLife(l)
		}
	}
	return m.uploads[reg.Stem(rec)], nil
}

// locationsOf returns, by incarnation, where to look for the objects that a replica's manifest
// names. The first location is under the caller's prefixes. A fork, or a volume whose prefix was
// changed, may still have objects where the manifest says. Those objects are only read.
func (m *merge) locationsOf(r *replica) map[marker.Incarnation][]*storefmt.Registration {
	out := map[marker.Incarnation][]*storefmt.Registration{}
	for id, literal := range r.manifest.Registry {
		inc, err := marker.ParseIncarnation(id)
		if err != nil {
			continue
		}
		here := m.c.rebased(literal)
		if r.volume.elsewhere {
			here.Prefix = literal.Prefix
		}
		out[inc] = []*storefmt.Registration{&here}
		if here != literal && r == m.own {
			literal.Apart = true
			out[inc] = append(out[inc], &literal)
		}
	}
	return out
}

// addNamed adds the segments that a replica's manifest names.
func (m *merge) addNamed(ctx context.Context, r *replica) error {
	if r.manifest == nil {
		return nil
	}
	epochs := history(r.reports[len(r.reports)-1].epochs)
	locations := m.locationsOf(r)
	for _, rec := range r.manifest.Records {
		s := m.segment(rec)
		s.named = true
		if s.epoch == unknownEpoch {
			s.epoch = epochs.at(rec.End)
		}
		for i, reg := range locations[rec.Incarnation] {
			if reg.Shift != 0 {
				m.noteAttached(s, reg)
			}
			if rec.Start < m.trustFrom {
				break // the segment precedes the seek
			}
			m.addUnlistedUpload(reg, rec)
			u, err := m.locate(ctx, reg, rec)
			// the credentials may not cover the other prefix
			if err != nil && (i == 0 || !errors.Is(err, objstore.ErrAuth)) {
				return err
			}
			if below := path.Dir(reg.Stem(rec)); u == nil && m.listed[below]+m.listed[path.Dir(below)] == 0 {
				continue // this location has no objects at all
			} else if u == nil {
				break
			}
			c := m.addCopy(s, u, rec, reg, r.volume)
			if i := slices.IndexFunc(u.refs, func(one ref) bool { return one.hold == rec.Hold }); i >= 0 && r.volume.OwnsReferences() {
				u.refs[i].volume = r.volume
				u.refs[i].known = true
				u.refs[i].named = true
			}
			if c != nil && r == m.own {
				c.own = true
				c.Owner = nil
				c.Registration = reg
			}
			break
		}
	}
	return nil
}

func (m *merge) segment(rec marker.Record) *Segment {
	key := segmentKey{rec.Start, rec.LogHash}
	if m.segments[key] == nil {
		m.segments[key] = &Segment{Start: rec.Start, End: rec.End, Size: rec.Size, first: rec.FirstTimestamp, last: rec.MaxTimestamp, epoch: unknownEpoch}
	}
	return m.segments[key]
}

// addCopy adds an upload to its segment. It returns nil if the upload is unusable.
func (m *merge) addCopy(s *Segment, u *upload, rec marker.Record, reg *storefmt.Registration, by *Volume) *Copy {
	if i := slices.IndexFunc(s.Copies, func(c *Copy) bool { return c.upload == u }); i >= 0 {
		return s.Copies[i]
	}
	m.of[u] = s
	if why := cmp.Or(m.q.unusable[u.stem], u.defect(rec)); why != "" {
		s.lost, s.damaged = u.stem+storefmt.LogSuffix+": "+why, s.damaged || !u.released()
		if why == markedBad {
			m.marked = append(m.marked, &Copy{Record: rec, Registration: reg, upload: u})
		}
		return nil
	}
	c := &Copy{Record: rec, Registration: reg, upload: u, own: by == m.q.Volume && by != nil}
	if !rec.Shared() && !c.own {
		c.Owner = by
	}
	s.Copies = append(s.Copies, c)
	return c
}

// released reports whether all volumes have released a shared upload, and one of them is deleting
// it.
func (u *upload) released() bool { return u.pendingDeletion && len(u.refs) == 0 }

const markedBad = "a volume has marked the upload as damaged"

// defect says why a listed upload cannot be that of a record; "" if it can.
func (u *upload) defect(rec marker.Record) string {
	switch {
	case u.size == 0:
		return "the object is missing"
	case u.size != remote.StoredSize(rec):
		return fmt.Sprintf("the object has %d bytes instead of %d", u.size, remote.StoredSize(rec))
	case u.bad:
		return markedBad
	case u.released():
		return "the object is being deleted"
	case rec.Flags&marker.FlagSums != 0 && len(u.sidecars) == 0:
		return "its block checksums are missing"
	}
	return ""
}
