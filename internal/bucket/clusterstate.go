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
