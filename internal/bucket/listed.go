package bucket

import (
	"time"

	"github.com/tierfs/tierfs/marker"
)

// Upload describes the objects of one upload in a listing.
type Upload struct {
	Prefix   string // key prefix of the partition, as in [Registration]
	Name     string // rest of the key, without the suffix
	Record   marker.Marker
	Suffixes []string // of its objects
	Sizes    []int64  // of its objects, in bytes
	Newest   time.Time
}

// Stem returns the key of the upload's objects without the suffix. Listings and markers are
// compared in the order of their stems.
func (u Upload) Stem() string { return u.Prefix + "/" + u.Name }

// Bytes returns the total size of the upload's objects.
func (u Upload) Bytes() (n int64) {
	for _, size := range u.Sizes {
		n += size
	}
	return n
}

// KnownMarker is a marker from a volume's in-memory state, for a comparison with the store.
type KnownMarker struct {
	marker.Marker
	Local bool // the segment also has a local copy
}

// OrphanResult summarizes what was done with listed uploads that no marker refers to.
type OrphanResult struct {
	Uploads int   // number that will be deleted after the grace period
	Bytes   int64 // total size of those uploads
	// Held is the number of uploads that are left to a later sweep, because a segment of their
	// partition is missing or unreadable, or because too many deletions are already pending.
	Held int
	// Foreign is the number of uploads that are kept because they may belong to an earlier disk of
	// the volume or to a newer version of tierfs.
	Foreign int
}
