package bucket

import (
	"fmt"

	"github.com/zeebo/xxh3"
)

// ConfirmationPrefix begins the name of each object in a volume's [StateDir] with which its mount
// confirms an attach plan. The plan's id follows.
const ConfirmationPrefix = "attach-"

// ConfirmationKey returns the key of a volume's confirmation of an attach plan.
func ConfirmationKey(prefix, volume, planID string) string {
	return JoinKey(prefix, volume, StateDir, ConfirmationPrefix+planID)
}

// MailboxesDir is the key directory, below the prefix, through which `tierfs attach` reaches the
// mounts of a cluster. It is not a valid name of a volume, so older versions ignore it.
const MailboxesDir = "_attach"

// MailboxDir returns the key directory of a cluster's attach request and the responses to it. It has
// a digest of the cluster id, which can be any string.
func MailboxDir(prefix, cluster string) string {
	return JoinKey(prefix, MailboxesDir, fmt.Sprintf("%016x", xxh3.HashString(cluster)))
}
