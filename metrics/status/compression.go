package status

import "time"

// Stored compares the uploaded and remote segments with their objects. It leaves out sidecar
// objects, and counts a shared object in full.
type Stored struct {
	SegmentBytes int64 `json:"segment_bytes"` // as the broker sees them
	Bytes        int64 `json:"bytes"`         // after compression and encryption
	// SharedBytes is the part of Bytes that other volumes may use, too. Only the daemon has it.
	SharedBytes int64 `json:"-"`
	// RepeatedBytes is the part of Bytes that counts an object again, because several topics use it.
	RepeatedBytes int64 `json:"repeated_bytes,omitempty"`
	// TailBytes is the size of the backup's packs, including those that are pending deletion.
	TailBytes int64 `json:"tail_bytes"`
	// RemovedBytes is the size of the objects whose segments the broker has removed: the history, the
	// kept deleted topics, and the objects that are pending deletion.
	RemovedBytes int64 `json:"removed_bytes"`
}

// Compression describes the compression of uploads.
type Compression struct {
	Mode string `json:"mode"` // the setting store.compression; topic rules can override it
	// Skipped counts the upload attempts without the configured compression since the daemon
	// started. SkippedLast and SkippedWhy describe the last one.
	Skipped     int64     `json:"skipped"`
	SkippedLast time.Time `json:"skipped_last,omitzero"`
	SkippedWhy  string    `json:"skipped_why,omitempty"`
}
