package objstore

import "time"

// Kept is a kind of content that a bucket keeps after its objects were deleted or replaced.
type Kept struct {
	What string // NoncurrentVersions or SoftDeleted
	// Until is when the bucket must have expired all that was deleted so far. It is zero if tierfs
	// knows no rule that does so.
	Until time.Time
}

// The values of [Kept.What].
const (
	NoncurrentVersions = "noncurrent versions"
	SoftDeleted        = "soft-deleted objects"
)

// RuleExpiry returns when a lifecycle rule with the given period has expired what is deleted now.
// Stores round the period up to midnight, and apply their rules once a day.
func RuleExpiry(period time.Duration) time.Time { return time.Now().Add(period + 2*Day) }

// DirPrefix returns the prefix of the keys in the directory dir. An empty dir is the whole bucket.
func DirPrefix(dir string) string {
	if dir == "" {
		return ""
	}
	return dir + "/"
}
