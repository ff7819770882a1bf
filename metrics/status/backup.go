package status

import "time"

// Backup describes the continuous backup of a mount.
type Backup struct {
	// State is "on", "unsupported" if the broker is not Kafka, or "deleting" if backup.enabled is off
	// and the store still has tails of the volume.
	State           string  `json:"state"`
	IntervalSeconds float64 `json:"interval_seconds"`
	// AgeSeconds is the age of the oldest committed record that is in no store, or 0 if there is none.
	// Oldest is the directory of its partition. It is empty if the age is the time for which Kafka's
	// list of partitions has been unreadable, so that any record may be missing.
	AgeSeconds float64 `json:"age_seconds"`
	Oldest     string  `json:"oldest,omitempty"`
	// LastRound is when the backup last brought its index up to date; the zero time if it has not.
	LastRound time.Time `json:"last_round,omitzero"`
	Packs     int64     `json:"packs"` // that the volume's index uses
	Bytes     int64     `json:"bytes"` // in those packs
	// HistoryBytes is the size of the segments and the pieces of tails that the store has only because
	// of backup.history. Other volumes may count the same shared objects.
	HistoryBytes int64 `json:"history_bytes"`
	// Throughput covers only the partitions whose tails this volume uploads. Its Ingest is an estimate.
	Throughput *Throughput `json:"throughput,omitempty"`
	// Error is why the last round failed or left out a partition.
	Error string `json:"error,omitempty"`
	// FailingSince is since when every round has had an error.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// KeptUntil is when the deletion begins in the state "deleting", if the settings lack backup.enabled.
	KeptUntil time.Time `json:"kept_until,omitzero"`
}

// Exclusion describes the topics that the backup leaves out for one cause.
type Exclusion struct {
	Topics string `json:"topics"` // for people: some names, and the number of the others
	Cause  string `json:"cause"`  // "rehydrate --off" or "tiered_storage = false"
	Fix    string `json:"fix"`    // how to include them
}
