package status

import "time"

// KafkaConnection describes a mount's connection to Kafka's Admin API.
type KafkaConnection struct {
	BootstrapServers string  `json:"bootstrap_servers"`
	CommandConfig    string  `json:"command_config,omitempty"` // the path of that file
	IntervalSeconds  float64 `json:"interval_seconds"`         // between two reads of the cluster state
	// Captured is when the cluster state was last read, and Saved is when the state in the store was
	// read. Each is the zero time if there is no such state.
	Captured time.Time `json:"captured,omitzero"`
	Saved    time.Time `json:"saved,omitzero"`
	Topics   int64     `json:"topics"`
	Groups   int64     `json:"groups"` // with committed offsets; 0 without backups
	// Error is the current failure, if any, and Since is when it began. Cause is "settings",
	// "connection", "incomplete" or "store".
	Error string    `json:"error,omitempty"`
	Cause string    `json:"cause,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Writer is the name of the volume whose mount reads the whole state and writes the recovery
	// points. It is empty if this mount reads the state itself.
	Writer string `json:"writer,omitempty"`
	// RecoveryPoint is when the group offsets of the newest recovery point were read, or the zero
	// time. PointDelay says why the next point waits or the newest lacks a partition, if that is the
	// case, and PointDelayed is when that began.
	RecoveryPoint time.Time `json:"recovery_point,omitzero"`
	PointDelay    string    `json:"point_delay,omitempty"`
	PointDelayed  time.Time `json:"point_delayed,omitzero"`
	// OtherCluster names the brokers of another running cluster that has the same id and uses the same prefix.
	OtherCluster string `json:"other_cluster,omitempty"`
}
