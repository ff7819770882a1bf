package storefmt

// ClusterStateFile is the last element of the key of a volume's saved cluster state.
const ClusterStateFile = "cluster"

// ClusterStateKey returns the key of the Kafka cluster's state, as a volume last saved it.
func ClusterStateKey(prefix, volume string) string {
	return JoinKey(prefix, volume, stateDir, ClusterStateFile)
}
