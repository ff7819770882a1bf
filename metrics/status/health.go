package status

import "time"

// Problem describes a problem of a mount and its fix.
type Problem struct {
	// Code names the kind of problem. Codes are stable: docs/reference/problems.md has a section for each
	// code, and the metric tierfs_problem uses it as a label.
	Code     string    `json:"code"`
	Severity Severity  `json:"severity"`
	Problem  string    `json:"problem"`          // a one-line description
	Fix      string    `json:"cure"`             // a one-line fix
	Detail   string    `json:"detail,omitempty"` // the underlying error
	Since    time.Time `json:"since,omitzero"`
}

// Severity is the severity of a problem.
type Severity string

const (
	// SeverityError means that operations are failing now, or that data is lost.
	SeverityError Severity = "error"
	// SeverityWarning means that nothing fails yet, but will without intervention.
	SeverityWarning Severity = "warning"
)

// Disk describes the backing file system.
type Disk struct {
	Size      int64 `json:"size_bytes"` // excluding blocks reserved for root
	Used      int64 `json:"used_bytes"`
	Available int64 `json:"available_bytes"`
	// Inodes and FreeInodes are 0 if the file system does not count its inodes.
	Inodes     int64 `json:"inodes,omitempty"`
	FreeInodes int64 `json:"free_inodes,omitempty"`
	// Growth is the recent increase of Used in bytes per second, without what was freed meanwhile.
	Growth int64 `json:"growth_bytes_per_second,omitempty"`
	// When usage exceeds HighPercent, the oldest segments are evicted until usage is at most
	// LowPercent. A HighPercent of 0 disables this eviction.
	HighPercent int `json:"high_percent"`
	LowPercent  int `json:"low_percent"`
	// UploadsFirst is set while the disk is so full that uploads do not yield to the broker.
	UploadsFirst bool `json:"uploads_first,omitempty"`
	// Full is set while the broker's writes fail for lack of space, and FullWhy is their error.
	Full    bool   `json:"full"`
	FullWhy string `json:"full_why,omitempty"`
	// Failure is the error of a disk that rejects writes for another reason, such as an I/O error.
	Failure string `json:"failure,omitempty"`
	// StalledSince is the zero time unless the disk has stopped completing writes.
	StalledSince time.Time `json:"stalled_since,omitzero"`
}

// UsedPercent returns the disk usage as df(1) computes it.
func (d Disk) UsedPercent() float64 {
	if d.Size <= 0 {
		return 0
	}
	return 100 * float64(d.Used) / float64(d.Size)
}

// InodesHigh reports whether the share of used inodes exceeds HighPercent.
func (d Disk) InodesHigh() bool {
	return d.HighPercent > 0 && 100*(d.Inodes-d.FreeInodes) > int64(d.HighPercent)*d.Inodes
}

// OutOfInodes reports whether the disk lacks the inodes for a new segment and its index files.
func (d Disk) OutOfInodes() bool { return d.Inodes > 0 && d.FreeInodes < 4 }

// FailedReads counts the reads that failed since the daemon started.
type FailedReads struct {
	Reads int64 `json:"reads"`
	// Since is the time of the first failure after at least ten minutes without failures. Last,
	// File and Error describe the latest failure.
	Since time.Time `json:"since,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	File  string    `json:"file,omitempty"`
	Error string    `json:"error,omitempty"`
	// Unavailable covers only the reads that timed out waiting for the store; its Since restarts
	// after 30 seconds without such a read. Unreadable covers only the reads that a retry will not
	// fix, such as reads of a corrupt or missing object. Reads is 0 until there is such a read.
	Unavailable ReadSeries `json:"unavailable,omitzero"`
	Unreadable  ReadSeries `json:"unreadable,omitzero"`
	// Blocked covers the attempts of those unreadable reads that wait instead of failing, such as the log cleaner's.
	Blocked ReadSeries `json:"blocked,omitzero"`
}

// ReadSeries describes the failed reads of one cause. Its fields are as in [FailedReads].
type ReadSeries struct {
	Reads int64     `json:"reads"`
	Since time.Time `json:"since"`
	Last  time.Time `json:"last"`
	File  string    `json:"file"`
	Error string    `json:"error"`
}

// Stray is a partition directory that Kafka does not serve, because the cluster's metadata does not
// assign it to the broker.
type Stray struct {
	Path        string `json:"path"`         // below the mount point
	RemoteBytes int64  `json:"remote_bytes"` // of its segments that are only in the store
	// TopicDeleted is set if the backup has seen the directory's topic id disappear from Kafka. A
	// rollback of the cluster's metadata has that effect too.
	TopicDeleted bool `json:"topic_deleted,omitempty"`
}

// Diverged is a partition whose replicas have different segment boundaries and cannot share objects.
type Diverged struct {
	Partition string  `json:"partition"`
	Ratio     float64 `json:"ratio"` // bytes stored per byte of its recent segments
	// Cause is "jitter" if every replica differs, "replica" if one replica differs from a majority,
	// and "unknown" otherwise.
	Cause string `json:"cause"`
	// Volume is the name of the volume whose replica differs from the majority, if it is known.
	Volume string `json:"volume,omitempty"`
}

// SilentVolume is another volume of the store that no mount serves.
type SilentVolume struct {
	Name      string    `json:"name"`
	Node      string    `json:"node,omitempty"`      // the broker's node id
	Since     time.Time `json:"since"`               // of its last write to the store
	Unmounted bool      `json:"unmounted,omitempty"` // its mount ended cleanly
	Clone     bool      `json:"clone,omitempty"`     // it comes from `restore --as` or a forked disk
	Earlier   bool      `json:"earlier,omitempty"`   // another volume has since taken its name
	// PinnedBytes is the size of the segments that it references and no running volume needs, as of
	// Counted. Counted is the zero time until the bytes have been counted, which a mount does only
	// in a small store.
	PinnedBytes int64     `json:"pinned_bytes"`
	Counted     time.Time `json:"counted,omitzero"`
}

// Cause is the likely reason why segment boundaries have diverged.
type Cause string

const (
	// CauseJitter means that three or more replicas each roll at their own offsets.
	CauseJitter Cause = "jitter"
	// CauseReplica means that one replica differs from the others, which agree.
	CauseReplica Cause = "replica"
	// CauseUnknown means that no majority exists, as with two replicas.
	CauseUnknown Cause = "unknown"
)
