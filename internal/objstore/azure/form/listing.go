package form

import "time"

// Listing is a page of a listing.
type Listing struct {
	Blobs []Blob
	Next  string // continuation marker; "" on the last page
	// Hierarchical is set if an entry has a resource type, which only accounts with a hierarchical
	// namespace report.
	Hierarchical bool
}

// Blob is an object in a listing.
type Blob struct {
	Name      string
	Size      int64
	Modified  time.Time // zero if the service omits the time
	Directory bool      // a directory of a hierarchical namespace, or a prefix up to the delimiter
}
