package bucket

import (
	"fmt"

	"github.com/zeebo/xxh3"
)

// ClusterRemovalPrefix returns the prefix of all keys that [ClusterRemovalKey] returns. Its directory
// is not a valid name of a volume, so earlier versions ignore it.
func ClusterRemovalPrefix(prefix string) string { return JoinKey(prefix, "_gc") + "/" }

// ClusterRemovalKey returns the key of the object which says that `tierfs gc` has begun to delete a
// cluster. The object exists until the cluster's manifests are deleted, and its content is ignored.
func ClusterRemovalKey(prefix, cluster string) string {
	return fmt.Sprintf("%s%016x", ClusterRemovalPrefix(prefix), xxh3.HashString(cluster))
}
