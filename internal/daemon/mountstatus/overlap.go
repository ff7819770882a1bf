package mountstatus

import (
	"iter"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// overlap is what a sum over segments counts twice, because an attached topic uses its source's objects.
type overlap struct {
	current int64 // bytes of the second and later uses of objects by the broker's segments
	removed int64 // bytes of the removed segments whose objects the broker's segments still use
	expires time.Time
}

// overlapCostFactor is how many times as long an overlap is reused as it took to find, up to a minute.
const overlapCostFactor = 200

// recentOverlap returns the volume's overlap. Unlike the rest of a status, it visits every segment.
func (r *Reporter) recentOverlap() overlap {
	began := time.Now()
	if last := r.overlap.Load(); last != nil && began.Before(last.expires) {
		return *last
	}
	v := r.src.Volume
	attached := map[marker.Incarnation]bool{}
	for incarnation, registration := range v.Sweeper.View().Registry() {
		if registration.Shift != 0 {
			attached[incarnation] = true
		}
	}
	o := overlapOf(currentUploads(v), v.Deleted.Removed(), attached)
	o.expires = began.Add(min(overlapCostFactor*time.Since(began), time.Minute))
	r.overlap.Store(&o)
	return o
}

// overlapOf needs memory only for the attached and the removed uploads, since no others can overlap.
func overlapOf(current, removed iter.Seq[marker.Marker], attached map[marker.Incarnation]bool) (o overlap) {
	used := map[marker.UploadID]bool{}
	for rec := range removed {
		used[rec.UploadID] = false
	}
	if len(attached) > 0 {
		for rec := range current {
			if attached[rec.Incarnation] {
				used[rec.UploadID] = false
			}
		}
	}
	if len(used) == 0 {
		return o
	}
	for rec := range current {
		if counted, mayOverlap := used[rec.UploadID]; counted {
			o.current += remote.StoredSize(rec)
		} else if mayOverlap {
			used[rec.UploadID] = true
		}
	}
	for rec := range removed {
		if used[rec.UploadID] {
			o.removed += remote.StoredSize(rec)
			delete(used, rec.UploadID)
		}
	}
	return o
}
