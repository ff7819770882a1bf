package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/listing"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// Seek is where a reader of a Kafka log begins. The log may then lack earlier segments, and its Start
// may be above the log start offset, though never above the first wanted record. The objects of those
// segments are not listed, and their gaps are not reported.
type Seek struct {
	Offset uint64
	Time   int64 // in microseconds; it counts only if Offset is zero
	// TrustManifests also saves the listing of most later segments of a long log; see [Log.Unlisted].
	TrustManifests bool
}

// minUnlisted is the number of segments from which a listing needs more than one request.
const minUnlisted = objstore.PageSize / 3

// wants reports whether a segment may have a record at or after the position.
func (s Seek) wants(rec marker.Marker) bool {
	if s.Offset > 0 {
		return rec.End >= s.Offset
	}
	return rec.MaxTimestamp >= s.Time || rec.Flags&marker.FlagBlockChecksums != 0
}

// applySeek decides which segments to leave out: those that precede the position according to the
// manifests of all replicas. It returns the offset at which the log then begins.
func (inv *inventory) applySeek() (start uint64) {
	if inv.q.following && !inv.isCompacted() {
		inv.trustManifests()
	}
	fromStart := inv.q.Seek.Offset == 0 && inv.q.Seek.Time == 0
	if fromStart || len(inv.replicas) == 0 {
		return 0
	}
	start = Unbounded
	for _, r := range inv.replicas {
		var last uint64
		for _, rec := range r.markers() {
			if rec.Start >= r.manifest.Next || inv.q.Seek.wants(rec) {
				break
			}
			last = rec.Start
		}
		start = min(start, last)
	}
	inv.listFrom = start
	for _, r := range inv.replicas { // replicas may roll at different offsets
		if i := slices.IndexFunc(r.markers(), func(rec marker.Marker) bool { return rec.End >= start }); i >= 0 {
			inv.listFrom = min(inv.listFrom, r.markers()[i].Start)
		}
	}
	if start > 0 && inv.q.Seek.TrustManifests && inv.q.Volume == nil && !inv.isCompacted() {
		inv.trustManifests()
	}
	return start
}

// trustManifests moves the start of the listing to the last segment of the manifest that ends first,
// but not beyond offsets that a manifest skips, or a segment that needs a listing to be read.
func (inv *inventory) trustManifests() {
	end := Unbounded
	most := 0
	for _, r := range inv.replicas {
		var last, next uint64
		n := 0
		for _, rec := range r.markers() {
			if rec.Start < inv.listFrom {
				continue
			} else if n > 0 && rec.Start != next {
				break
			}
			last = rec.Start
			next = rec.End + 1
			n++
			flags := rec.Flags & (marker.FlagSidecar | marker.FlagBlockChecksums)
			if rec.Start >= r.manifest.Next || flags != marker.FlagSidecar {
				break
			}
		}
		end = min(end, last)
		most = max(most, n)
	}
	if most > minUnlisted && end > inv.listFrom {
		inv.Unlisted = true
		inv.trustFrom = inv.listFrom
		inv.listFrom = end
	}
}

// addUnlistedUpload adds the upload that a record names, if the manifests replace its listing.
func (inv *inventory) addUnlistedUpload(reg *storefmt.Registration, rec marker.Marker) {
	if !inv.Unlisted || rec.Start >= inv.listFrom {
		return
	}
	u := &upload{stem: reg.Stem(rec), start: rec.Start, id: rec.UploadID, size: remote.StoredSize(rec), unlisted: true}
	if rec.Shared() {
		u.root = reg.Shared
		u.digest = rec.LogHash
	} else {
		u.private = &privateDir{inc: rec.Incarnation, path: reg.Path, prefix: reg.Prefix}
	}
	inv.uploads[u.stem] = cmp.Or(inv.uploads[u.stem], u)
}

// sidecarsOf returns the sidecar objects of an upload.
func (l *Log) sidecarsOf(ctx context.Context, u *upload) ([]sidecar, error) {
	if !u.unlisted {
		return u.sidecars, nil
	}
	info, err := l.c.opt.Store.Head(ctx, u.stem+storefmt.SidecarSuffix)
	if objread.IsObjectFault(err) {
		return nil, nil
	}
	return []sidecar{{storefmt.SidecarSuffix, info.Size}}, err
}

// pager returns the listing of a key directory with uploads of the partition. It leaves out those
// below listFrom: the keys are sorted by base offset, so it continues after them instead of paging
// through them. flat is set if the base offsets directly follow the directory.
func (inv *inventory) pager(dir string, flat bool) *listing.Pager {
	list := listing.Below(inv.c.opt.Store, dir)
	if inv.listFrom == 0 {
		return list
	}
	from := segment.FormatBaseOffset(inv.listFrom)
	if flat {
		list.After = list.Prefix + from
	}
	list.Skip = func(key string) string {
		at := len(list.Prefix)
		for name := range strings.SplitSeq(key[at:], "/") {
			offset, _, _ := strings.Cut(name, "-")
			if len(offset) == len(from) && offset < from && strings.Trim(offset, "0123456789") == "" {
				return key[:at] + from
			}
			at += len(name) + 1
		}
		return ""
	}
	return list
}

// Timestamps returns the first and the highest timestamp in the segment, in microseconds. Each is 0
// if the records have none. ok is false if the segment did not verify when it was uploaded.
func (s *Segment) Timestamps() (first, highest int64, ok bool) {
	return s.first, s.last, s.Copies[0].verified()
}

// FirstMissing returns the lowest offset, at or after from, of a lost segment that may have had a
// timestamp at or after a time in microseconds. It returns [Unbounded] if there is none.
func (l *Log) FirstMissing(from uint64, micros int64) uint64 {
	first := Unbounded
	for _, s := range l.missing {
		if s.End >= from && (s.last == 0 || s.last >= micros) {
			first = min(first, max(from, s.Start))
		}
	}
	return first
}

// SeekTail returns the offset, at or after from, below which the tail has no timestamp at or after
// a time in microseconds. It stops at a gap.
func (l *Log) SeekTail(from uint64, micros int64) uint64 {
	for {
		p := best(l.parts, from)
		if p == nil || p.maxTimestamp >= micros || from >= l.End() {
			return from
		}
		from = p.next
	}
}

// Content returns a reader of a copy's bytes, to which the copy's shift is not applied.
func (l *Log) Content(c *Copy) *remote.Reader { return c.segment().Reader(l.c.opt.Store) }

// Without is [Log.Retry] for a caller that could read no copy of a segment.
func (l *Log) Without(ctx context.Context, s *Segment, why error) (*Log, error) {
	for _, c := range s.Copies {
		l.reject(c, why)
	}
	return l.Retry(ctx)
}

// IggyPartitions returns the sorted paths of the Iggy partitions that the volume has.
func (v *Volume) IggyPartitions() (paths []string) {
	for name := range v.dirs {
		if iggy, _ := iggyPath(name); iggy && v.Has(name) {
			paths = append(paths, name)
		}
	}
	slices.Sort(paths)
	return paths
}

// Key returns the key of the object that contains the copy's segment.
func (c *Copy) Key() string { return c.segment().Key() }
