package bucket

import (
	"fmt"

	"github.com/zeebo/xxh3"
)

// ClusterStateFile is the last element of the key of a volume's saved cluster state.
const ClusterStateFile = "cluster"

// ClusterStateKey returns the key of the Kafka cluster's state, as a volume last saved it.
func ClusterStateKey(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, ClusterStateFile)
}

// PointsDir is the key directory, below the prefix, of the recovery points of all clusters. It is
// not a valid name of a volume, so versions without recovery points ignore it.
const PointsDir = "_points"

// PointDir returns the key directory of a cluster's recovery points. It has a digest of the cluster
// id, which can be any string.
func PointDir(prefix, cluster string) string {
	return JoinKey(prefix, PointsDir, fmt.Sprintf("%016x", xxh3.HashString(cluster)))
}

// LeaseKey returns the key of the object that names the writer of a cluster's recovery points.
func LeaseKey(prefix, cluster string) string { return PointDir(prefix, cluster) + "/lease" }

// ClusterRemovalPrefix returns the prefix of all keys that [ClusterRemovalKey] returns. Its directory
// is not a valid name of a volume, so earlier versions ignore it.
func ClusterRemovalPrefix(prefix string) string { return JoinKey(prefix, "_gc") + "/" }

// ClusterRemovalKey returns the key of the object which says that `tierfs gc` has begun to delete a
// cluster. The object exists until the cluster's manifests are deleted, and its content is ignored.
func ClusterRemovalKey(prefix, cluster string) string {
	return fmt.Sprintf("%s%016x", ClusterRemovalPrefix(prefix), xxh3.HashString(cluster))
}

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
