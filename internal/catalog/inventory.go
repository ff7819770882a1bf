package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// inventory has the segments that the store has of a log's sources, with the copies of each.
type inventory struct {
	segments segmentSet
	of       map[*upload]*Segment
	uploads  []StoredUpload // see [Log.Uploads]

	storedTopicID string // that of the replicas, or else the one in the metadata of an upload
	compacted     bool   // a manifest or the metadata of an upload says that the log is compacted
	epochs        segmentEpochs

	// unconfirmedEnd is the end of the uploads that the replicas have released, and that none of them is
	// known to have. The volumes that had deleted these records may be gone.
	unconfirmedEnd uint64

	// The following fields come from the history.
	versions     []*replica               // the earlier versions of a compacted log that the query may use
	keptSegments map[uint64]bool          // the base offsets of the wanted segments whose period is not over
	keptRefs     map[marker.RefID]bool    // the references that history manifests name
	ownKept      map[marker.UploadID]bool // the uploads in the history of the query's volume

	// The following fields are set only if the partition's name is truncated in keys.
	namesByID    map[string]string // see [longNames]
	unattributed []*probe          // uploads of the topic whose partition is unknown
}

// collector builds an inventory.
type collector struct {
	*sources
	inventory

	listing *uploadListing
	scanner epochScanner

	marked      []*Copy           // uploads with a .bad object
	unwanted    map[string]uint64 // the stems of the history's uploads to skip, with their value for skippedEnd
	attached    bool              // a manifest names an attached segment
	sourceRoots map[string]bool   // prefixes that were listed only for the objects of such segments
}

func newCollector(src *sources, seek seekPlan) *collector {
	col := &collector{sources: src, listing: newUploadListing(src.replicaSet, seek), unwanted: map[string]uint64{}}
	col.inventory = inventory{
		segments: segmentSet{}, of: map[*upload]*Segment{}, storedTopicID: src.topicID, compacted: src.listedAsCompacted(),
		keptSegments: map[uint64]bool{}, keptRefs: map[marker.RefID]bool{}, ownKept: map[marker.UploadID]bool{},
	}
	col.scanner = epochScanner{src, &col.epochs}
	return col
}

// takeInventory is the stage that collects every segment of a Kafka partition that a manifest names or a
// listing shows.
func takeInventory(ctx context.Context, src *sources, seek seekPlan) (*inventory, error) {
	col := newCollector(src, seek)
	if err := col.addAllNamed(ctx); err != nil {
		return nil, err
	}
	if err := col.addRemoved(ctx); err != nil {
		return nil, err
	}
	if err := col.addUnnamed(ctx); err != nil {
		return nil, err
	}

	if err := col.scanner.readRemovedEpochs(ctx, col.segments, col.of, col.compacted); err != nil {
		return nil, err
	}
	if err := col.rescueMarked(ctx); err != nil {
		return nil, err
	}
	if col.compacted {
		markHintedSegments(col.segments, col.replicas)
	}
	if err := col.scanner.scanEpochs(ctx, col.segments); err != nil {
		return nil, err
	}

	// A compacted log has no conflicts between copies, because its chain comes from one manifest.
	if !col.compacted {
		col.segments.joinEncryptedCopies(col.c)
		if col.attached {
			col.segments.joinServedCopies()
		}
	}

	if col.storedTopicID == "" && len(col.segments) > 0 {
		col.add(WrongTopic, 0, Unbounded, "the store does not record the topic id, without which a broker would not recognize the partition; give "+
			"the id with --topic-id %s=ID, or with --topic-id @FILE and the output of `kafka-topics.sh --bootstrap-server HOST:PORT --describe`", TopicOf(col.q.name))
	}
	col.uploads = col.storedUploads()
	return &col.inventory, nil
}

// addAllNamed lists the partition's uploads, and adds the segments that the replicas' manifests name.
func (col *collector) addAllNamed(ctx context.Context) error {
	if err := col.listing.listCandidates(ctx); err != nil {
		return err
	}
	for _, r := range col.replicas {
		if err := col.addNamed(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// segmentKey identifies a segment. Uploads with the same key are copies of each other.
type segmentKey struct {
	start  uint64
	digest marker.Digest
}

type segmentSet map[segmentKey]*Segment

// of returns the segment that a marker describes, or nil.
func (all segmentSet) of(rec marker.Marker) *Segment { return all[segmentKey{rec.Start, rec.LogHash}] }

// rescueMarked gives a segment without a usable copy an upload that is marked as damaged, if its
// bytes are right: a repair also marks an upload for its sidecar. No volume can take a reference on
// such an upload, so it is only of use to one that downloads it.
func (col *collector) rescueMarked(ctx context.Context) error {
	for _, c := range col.marked {
		s := col.of[c.upload]
		if len(s.Copies) > 0 || !col.q.download {
			continue
		}
		err := col.copies.readCopy(ctx, c, func(r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		})
		if err == nil {
			s.Copies = append(s.Copies, c)
		} else if !objstore.IsObjectFault(err) {
			return err
		}
	}
	return nil
}

// locationsOf returns, by incarnation, where to look for the objects that a replica's manifest
// names. The first location is under the caller's prefixes. A fork, or a volume whose prefix was
// changed, may still have objects where the manifest says. Those objects are only read.
func (set *replicaSet) locationsOf(r *replica) map[marker.Incarnation][]*bucket.Registration {
	out := map[marker.Incarnation][]*bucket.Registration{}
	for id, literal := range r.manifest.Registry {
		inc, err := marker.ParseIncarnation(id)
		if err != nil {
			continue
		}
		here := set.c.rebased(literal)
		if r.volume.elsewhere {
			here.Prefix = literal.Prefix
		}
		out[inc] = []*bucket.Registration{&here}
		if here != literal && r == set.own {
			literal.Apart = true
			out[inc] = append(out[inc], &literal)
		}
	}
	return out
}

// addNamed adds the segments that a replica's manifest names.
func (col *collector) addNamed(ctx context.Context, r *replica) error {
	if r.manifest == nil {
		return nil
	}
	epochs := r.reports[len(r.reports)-1].epochs
	locations := col.locationsOf(r)
	for _, rec := range r.manifest.Records {
		s := col.segment(rec)
		s.named = true
		if s.epoch == kafka.NoEpoch {
			s.epoch = epochs.At(rec.End)
		}
		for i, reg := range locations[rec.Incarnation] {
			if reg.Shift != 0 {
				col.noteAttached(s, reg)
			}
			if rec.Start < col.listing.seek.trustFrom {
				break // the segment precedes the seek
			}
			col.listing.addUnlistedUpload(reg, rec)
			u, err := col.listing.locate(ctx, reg, rec)
			// the credentials may not cover the other prefix
			if err != nil && (i == 0 || !errors.Is(err, objstore.ErrAuth)) {
				return err
			}
			if below := path.Dir(reg.Stem(rec)); u == nil && col.listing.listed[below]+col.listing.listed[path.Dir(below)] == 0 {
				continue // this location has no objects at all
			} else if u == nil {
				break
			}
			c := col.addCopy(s, u, rec, reg, r.volume)
			isNamed := func(one ref) bool { return one.id == rec.RefID }
			if i := slices.IndexFunc(u.refs, isNamed); i >= 0 && r.volume.OwnsReferences() {
				u.refs[i].volume = r.volume
				u.refs[i].known = true
				u.refs[i].named = true
			}
			if c != nil && r == col.own {
				c.own = true
				c.Owner = nil
				c.Registration = reg
			}
			break
		}
	}
	return nil
}

func (col *collector) segment(rec marker.Marker) *Segment {
	key := segmentKey{rec.Start, rec.LogHash}
	if col.segments[key] == nil {
		col.segments[key] = &Segment{Start: rec.Start, End: rec.End, Size: rec.Size, first: rec.FirstTimestamp, last: rec.MaxTimestamp, epoch: kafka.NoEpoch}
	}
	return col.segments[key]
}

// addCopy adds an upload to its segment. It returns nil if the upload is unusable.
func (col *collector) addCopy(s *Segment, u *upload, rec marker.Marker, reg *bucket.Registration, by *Volume) *Copy {
	if i := slices.IndexFunc(s.Copies, func(c *Copy) bool { return c.upload == u }); i >= 0 {
		return s.Copies[i]
	}
	col.of[u] = s
	if why := cmp.Or(col.q.unusable[u.stem], col.whyLeftover(u, rec.UploadID, by), u.defect(rec)); why != "" {
		s.lost = u.stem + bucket.LogSuffix + ": " + why
		s.damaged = s.damaged || !u.pendingDeletion
		if why == markedBad {
			col.marked = append(col.marked, &Copy{Marker: rec, Registration: reg, upload: u})
		}
		return nil
	}
	c := &Copy{Marker: rec, Registration: reg, upload: u, own: by == col.q.volume && by != nil}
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
func (u *upload) defect(rec marker.Marker) string {
	switch {
	case u.size == 0:
		return "the object is missing"
	case u.size != remote.StoredSize(rec):
		return fmt.Sprintf("the object has %d bytes instead of %d", u.size, remote.StoredSize(rec))
	case u.bad:
		return markedBad
	case u.released():
		return "the object is being deleted"
	case rec.Flags&marker.FlagBlockChecksums != 0 && len(u.sidecars) == 0:
		return "its block checksums are missing"
	}
	return ""
}

// noteCompaction records what the metadata of an upload that no manifest names says about compaction.
// An upload without the entry was made before the cleaner had worked on its replica.
func (col *collector) noteCompaction(s *Segment, metadata map[string]string) {
	value, compacted := metadata[bucket.CompactedKey]
	col.compacted = col.compacted || compacted
	beforeCompaction := !compacted && !s.named && s.shift == 0
	s.complete = s.complete || value == bucket.CompactedComplete || beforeCompaction
}
