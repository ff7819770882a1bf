package backing

// ReplicationFile is the file in .tierfs from which a mount selects its write mode if no broker
// responds. Versions that do not know the file ignore it.
const ReplicationFile = "replication"

// Replication is the content of [ReplicationFile]: what Kafka has last reported.
type Replication struct {
	Cluster string `json:"cluster"`
	// OtherBroker is set once the cluster has had a broker besides that of this directory.
	OtherBroker bool `json:"other_broker"`
	// Unreplicated names a partition of this directory that has, or may have, a single replica.
	Unreplicated string `json:"unreplicated,omitempty"`
}
