package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// OwnObjects describes the objects that the query's volume has of a partition.
type OwnObjects struct {
	// Incarnation is that of the volume's directory; zero if it has none.
	Incarnation marker.Incarnation
	// Keep is set if the volume has objects under this name that are not in the log, and that must not be
	// collected as orphans.
	Keep bool
	// BelowStart names the volume's uploads that begin below the log's Start, are neither in the log nor
	// in a history manifest, and that its backup.history may keep. It is nil if there are none.
	// [OwnObjects.Releasable] omits their references.
	BelowStart *bucket.Manifest

	references []reference
	log        *Log
}

// Own returns the objects of the query's volume.
func (l *Log) Own() OwnObjects {
	o := l.own
	o.log = l
	return o
}

// ownFinder compares the objects of the query's volume with a finished log.
type ownFinder struct {
	*replicaSet
	*inventory
	log *Log

	objects OwnObjects
	kept    map[marker.RefID]bool // the references that a history or a final manifest needs
}

// findOwnObjects is the last stage of a query.
func findOwnObjects(ctx context.Context, set *replicaSet, inv *inventory, l *Log) (OwnObjects, error) {
	f := &ownFinder{replicaSet: set, inventory: inv, log: l, kept: maps.Clone(inv.keptRefs)}
	f.objects.Keep = set.keepsObjects
	if set.own != nil {
		f.objects.Incarnation = set.own.inc
	}

	if set.layout == layout.Kafka {
		f.findBelowStart()
	}
	err := f.findReferences(ctx)
	return f.objects, err
}

// Reference is a reference of the query's volume on a shared upload.
type Reference struct {
	// Marker has the base offset, the digest and the ids that make its key, but no incarnation.
	Marker marker.Marker
	// Shared and Shift are as in [bucket.Registration].
	Shared string
	Shift  kafka.Shift
}

type reference struct {
	Reference
	// last is the segment, if it is on the lineage and no other volume is known to keep the upload.
	last *Segment
}

// findReferences collects the references that the query's volume has to the topic's uploads.
func (f *ownFinder) findReferences(ctx context.Context) error {
	if err := f.keepFinalReferences(ctx); err != nil {
		return err
	}
	// One volume may have a topic and an attached clone of it, each with its own references.
	ofLineage := func(u *upload, r ref) bool { return r.named || r.shift == f.of[u].shift }
	// Partitions in one folder may share an upload, each with its own references.
	ofPartition := func(r ref) bool { return cmp.Or(f.namesByID[r.id.String()], f.q.name) == f.q.name }
	own := func(u *upload, r ref) bool { return r.volume == f.q.volume && ofLineage(u, r) && ofPartition(r) }
	var uploads, unknown []*upload
	for u := range f.of {
		if u.private != nil || f.q.volume == nil || !f.inPrefix(u) {
			continue
		}
		uploads = append(uploads, u)
		if !slices.ContainsFunc(u.refs, func(r ref) bool { return own(u, r) }) {
			unknown = append(unknown, u)
		}
	}
	err := each(ctx, unknown, func(ctx context.Context, u *upload) (err error) {
		for i := 0; i < len(u.refs) && err == nil; i++ {
			err = f.c.identify(ctx, u, &u.refs[i])
		}
		return err
	})
	slices.SortFunc(uploads, func(a, b *upload) int { return cmp.Compare(a.stem, b.stem) })
	for _, u := range uploads {
		s := f.of[u]
		for _, r := range u.refs {
			if !own(u, r) || f.kept[r.id] {
				continue
			}
			one := reference{Reference: Reference{Shared: u.root, Shift: s.shift, Marker: marker.Marker{
				Flags: marker.FlagShared, Start: s.Start, End: s.End, Size: s.Size, UploadID: u.id, LogHash: u.digest, RefID: r.id,
			}}}
			byOther := func(r ref) bool { return r.volume != nil && ofLineage(u, r) && !own(u, r) }
			if s.End >= f.log.Start && f.log.kafka.Epochs.MayHave(s.epoch, s.End) && !slices.ContainsFunc(u.refs, byOther) {
				one.last = s
			}
			f.objects.references = append(f.objects.references, one)
		}
		u.refs = nil
	}
	return err
}

// Releasable returns the references that the query's volume can release once it has the log in its
// current form. It omits references that alone protect records that the log lacks and, after a
// conflict, all references outside the log.
func (o OwnObjects) Releasable() (out []Reference) {
	losses := Losses(o.log.findings)
	conflict := hasConflict(losses)
	for _, r := range o.references {
		unneeded := !conflict && r.last == nil
		if unneeded || o.log.supersedes(r.Marker, losses) {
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
