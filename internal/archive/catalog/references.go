package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/marker"
)

// Reference is a reference of the query's volume on a shared upload.
type Reference struct {
	// Marker has the base offset, the digest and the ids that make its key, but no incarnation.
	Marker marker.Marker
	// Shared and Shift are as in [storefmt.Registration].
	Shared string
	Shift  kafkalog.Shift
}

type reference struct {
	Reference
	// last is the segment, if it is on the lineage and no other volume is known to keep the upload.
	last *Segment
}

// findReferences collects the references that the query's volume has to the topic's uploads.
func (inv *inventory) findReferences(ctx context.Context) error {
	if err := inv.keepFinalReferences(ctx); err != nil {
		return err
	}
	// One volume may have a topic and an attached clone of it, each with its own references.
	ofLineage := func(u *upload, r ref) bool { return r.named || r.shift == inv.of[u].shift }
	// Partitions in one folder may share an upload, each with its own references.
	ofPartition := func(r ref) bool { return cmp.Or(inv.namesByID[r.id.String()], inv.Name) == inv.Name }
	own := func(u *upload, r ref) bool { return r.volume == inv.q.Volume && ofLineage(u, r) && ofPartition(r) }
	var uploads, unknown []*upload
	for u := range inv.of {
		if u.private != nil || inv.q.Volume == nil || !inv.inPrefix(u) {
			continue
		}
		uploads = append(uploads, u)
		if !slices.ContainsFunc(u.refs, func(r ref) bool { return own(u, r) }) {
			unknown = append(unknown, u)
		}
	}
	err := each(ctx, unknown, func(ctx context.Context, u *upload) (err error) {
		for i := 0; i < len(u.refs) && err == nil; i++ {
			err = inv.c.identify(ctx, u, &u.refs[i])
		}
		return err
	})
	slices.SortFunc(uploads, func(a, b *upload) int { return cmp.Compare(a.stem, b.stem) })
	for _, u := range uploads {
		s := inv.of[u]
		for _, r := range u.refs {
			if !own(u, r) || inv.keptRefs[r.id] {
				continue
			}
			one := reference{Reference: Reference{Shared: u.root, Shift: s.shift, Marker: marker.Marker{
				Flags: marker.FlagShared, Start: s.Start, End: s.End, Size: s.Size, UploadID: u.id, LogHash: u.digest, Hold: r.id,
			}}}
			byOther := func(r ref) bool { return r.volume != nil && ofLineage(u, r) && !own(u, r) }
			if s.End >= inv.Start && inv.lineage.MayHave(s.epoch, s.End) && !slices.ContainsFunc(u.refs, byOther) {
				one.last = s
			}
			inv.references = append(inv.references, one)
		}
		u.refs = nil
	}
	return err
}

// Releasable returns the references that the query's volume can release once it has the log in its
// current form. It omits references that alone protect records that the log lacks and, after a
// conflict, all references outside the log.
func (l *Log) Releasable() (out []Reference) {
	losses := Losses(l.Findings())
	conflict := hasConflict(losses)
	for _, r := range l.references {
		unneeded := !conflict && r.last == nil
		if unneeded || l.supersedes(r.Marker, losses) {
			out = append(out, r.Reference)
		}
	}
	return out
}

// hasConflict reports whether any loss is more than a gap, so that the log may have the wrong records.
func hasConflict(losses []Finding) bool {
	return slices.ContainsFunc(losses, func(f Finding) bool { return f.Kind != Gap })
}

// supersedes reports whether an upload has records from the log start offset on, and the log's
// segments have all of them.
func (l *Log) supersedes(rec marker.Marker, losses []Finding) bool {
	overlaps := func(f Finding) bool { return f.From <= rec.End && f.To >= rec.Start }
	if rec.End < l.Start || slices.ContainsFunc(losses, overlaps) {
		return false
	}
	return l.covers(max(rec.Start, l.Start), rec.End)
}
