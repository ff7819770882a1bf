package redundancy

import (
	"context"
	"errors"
	"path"
	"slices"
	"sort"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// A partition has diverged if at least minMisaligned uploads, with at least minExcess bytes per byte
// of log, overlap its recent segments. A truncation leaves fewer behind.
const (
	minMisaligned = 3
	minExcess     = 0.25
)

// ownSegment is a segment of this volume, with the key of its shared object.
type ownSegment struct {
	marker.Marker
	key string
}

// window contains the recent segments of a partition in ascending order. It has gaps where the
// volume is still in its stagger delay.
type window []ownSegment

// bytes returns the size of the window's objects, which is comparable with listed sizes.
func (w window) bytes() (n int64) {
	for _, s := range w {
		n += remote.StoredSize(s.Marker)
	}
	return n
}

// at returns the segment that contains an offset.
func (w window) at(offset uint64) (ownSegment, bool) {
	i := sort.Search(len(w), func(i int) bool { return w[i].End >= offset })
	if i == len(w) || w[i].Start > offset {
		return ownSegment{}, false
	}
	return w[i], true
}

// partitionPrefix returns the prefix of all shared keys of the partition to which key belongs.
func partitionPrefix(key string) string { return path.Dir(path.Dir(key)) + "/" }

// measurement is the result for one partition.
type measurement struct {
	logBytes, storedBytes int64
	cause                 status.Cause // empty if the boundaries have not diverged
	outlier               string       // see [status.Diverged.Volume]
}

func (m measurement) ratio() float64 {
	if m.logBytes == 0 {
		return 0
	}
	return float64(m.storedBytes) / float64(m.logBytes)
}

// upload is an upload that begins within a segment of the window.
type upload struct {
	within  ownSegment
	start   uint64
	digest  marker.Digest
	aligned bool          // it has the same bytes as that segment
	log     objstore.Info // zero while the upload is in flight
	refs    []bucket.ListedObject

	current bool   // see [meter.ofCurrentReplicas]
	volume  string // the name of a volume whose replica has it, if that is known
}

// meter measures the partitions of one pass.
type meter struct {
	store     *bucket.Bucket
	volume    string                       // this volume's name
	members   []string                     // the names of the group's volumes, including this one
	manifests map[string]map[string]string // caches [bucket.ManifestKeys] by a volume's key prefix
}

// measure compares a partition's window, which is not empty, with the store. It takes one LIST as a
// rule, and about ten more requests if the boundaries have diverged.
func (mt meter) measure(ctx context.Context, partition string, own window) (measurement, error) {
	uploads, err := listUploads(ctx, mt.store, own)
	if err != nil {
		return measurement{}, err
	}
	m := measurement{logBytes: own.bytes(), storedBytes: own.bytes()}
	var misaligned []upload
	ours := map[uint64]upload{} // by base offset
	for _, u := range uploads {
		switch {
		case u.log.Key == u.within.key:
			ours[u.within.Start] = u
		case u.log.Key == "" || len(u.refs) == 0: // in flight, or pending deletion
		case u.aligned:
			m.storedBytes += u.log.Size
		default:
			misaligned = append(misaligned, u)
		}
	}
	heads := &lastHead{store: mt.store}
	misaligned, twinBytes, err := withoutTwins(ctx, heads, misaligned)
	m.storedBytes += twinBytes
	if err != nil || len(misaligned) == 0 {
		return m, err
	}
	newest := newestOf(misaligned)
	if same, err := sameLog(ctx, heads, newest, ours[newest.within.Start]); err != nil || !same {
		return m, err
	}
	m.storedBytes += sizeOf(misaligned)
	if !m.divergesBy(misaligned) {
		return m, nil
	}

	misaligned, err = mt.ofCurrentReplicas(ctx, partition, misaligned)
	if err != nil {
		return m, err
	}
	if !m.divergesBy(misaligned) {
		return m, nil
	}

	var other bool
	m.cause, other = diagnose(ours, misaligned)
	switch {
	case other:
		m.outlier = newestOf(misaligned).volume
	case m.cause == status.CauseReplica:
		m.outlier = mt.volume
	}
	return m, nil
}

func (m measurement) divergesBy(misaligned []upload) bool {
	return len(misaligned) >= minMisaligned && float64(sizeOf(misaligned)) >= minExcess*float64(m.logBytes)
}

func sizeOf(uploads []upload) (n int64) {
	for _, u := range uploads {
		n += u.log.Size
	}
	return n
}

func newestOf(uploads []upload) upload {
	return slices.MaxFunc(uploads, func(a, b upload) int { return a.log.Modified.Compare(b.log.Modified) })
}

// withoutTwins removes the uploads that have another digest only because it is keyed differently, as
// when one replica encrypts and another does not. It also returns their size. The newest upload that
// has the base offset of one of our segments decides for all such uploads.
func withoutTwins(ctx context.Context, heads *lastHead, uploads []upload) (rest []upload, size int64, err error) {
	var twins []upload
	for _, u := range uploads {
		if u.start == u.within.Start {
			twins = append(twins, u)
			size += u.log.Size
		} else {
			rest = append(rest, u)
		}
	}
	if len(twins) == 0 {
		return uploads, 0, nil
	}
	newest := newestOf(twins)
	info, err := heads.head(ctx, newest.log.Key)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return nil, 0, err
	}
	ours := newest.within.Marker
	rec, err := remote.MarkerOf(info.Metadata)
	if err != nil || (!remote.IsEncrypted(rec) && !remote.IsEncrypted(ours)) ||
		rec.End != ours.End || rec.MaxTimestamp != ours.MaxTimestamp {
		return uploads, 0, nil
	}
	return rest, size, nil
}

// lastHead remembers the result of the last HEAD.
type lastHead struct {
	store *bucket.Bucket
	key   string
	info  objstore.Info
	err   error
}

func (h *lastHead) head(ctx context.Context, key string) (objstore.Info, error) {
	if key != h.key {
		h.key = key
		h.info, h.err = h.store.Head(ctx, key)
	}
	return h.info, h.err
}

// listUploads lists the uploads that begin within a segment of the window, in ascending order.
func listUploads(ctx context.Context, store objstore.Store, own window) ([]upload, error) {
	dir := partitionPrefix(own[0].key)
	after := dir + segment.FormatBaseOffset(own[0].Start)
	last := dir + segment.FormatBaseOffset(own[len(own)-1].End)
	prefix := after // as long as possible, because some stores cannot start a listing at a key
	for !strings.HasPrefix(last, prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	var uploads []upload
	list := bucket.Pager{Store: store, Prefix: prefix, After: after, Before: last + "."} // '.' follows '-'
	for u, err := range list.Uploads(ctx) {
		if err != nil {
			return nil, err
		}
		k, ok := u.Shared()
		if within, overlaps := own.at(k.Start); ok && overlaps {
			aligned := k.Start == within.Start && k.Digest == within.LogHash
			uploads = append(uploads, upload{
				within: within, start: k.Start, digest: k.Digest, aligned: aligned,
				log: u.Find(bucket.KindLog).Info, refs: u.All(bucket.KindRef),
			})
		}
	}
	return uploads, nil
}

// sameLog reports whether an upload belongs to the same log as our upload that it overlaps.
// A deleted topic and its successor of the same name use the same keys and offsets, but their
// records have other timestamps.
func sameLog(ctx context.Context, heads *lastHead, other, ours upload) (bool, error) {
	info, err := heads.head(ctx, other.log.Key)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	rec, err := remote.MarkerOf(info.Metadata)
	if err != nil { // a later version wrote the object, so its timestamps are unknown
		return true, nil
	}
	// Timestamps need not ascend. An upload that is newer than ours is not from a predecessor.
	successor := rec.FirstTimestamp > other.within.MaxTimestamp
	predecessor := rec.FirstTimestamp < other.within.FirstTimestamp && other.log.Modified.Before(ours.log.Modified)
	return !successor && !predecessor, nil
}

// diagnose derives the likely cause from how many replicas use the uploads on either side. other
// is set if the cause is one replica of another volume.
func diagnose(ours map[uint64]upload, misaligned []upload) (cause status.Cause, other bool) {
	var (
		ownRefs, otherRefs   int
		ownBytes, otherBytes int64
	)
	for _, u := range misaligned {
		ownRefs = max(ownRefs, len(ours[u.within.Start].refs))
		otherRefs = max(otherRefs, len(u.refs))
		otherBytes += u.log.Size
	}
	first := misaligned[0].within.Start
	last := misaligned[len(misaligned)-1].within.Start
	for start, u := range ours {
		if first <= start && start <= last {
			ownBytes += u.log.Size
		}
	}
	switch {
	case ownRefs <= 1 && otherRefs > 1:
		return status.CauseReplica, false
	case ownRefs > 1 && otherRefs == 1:
		return status.CauseReplica, true
	case otherRefs == 1 && 2*otherBytes >= 3*ownBytes: // closer to two other copies than to one
		return status.CauseJitter, false
	}
	return status.CauseUnknown, false
}
