package status

// Damaged describes the segments of a partition that differ from their objects, or were removed. The
// objects are kept.
type Damaged struct {
	Partition string `json:"partition"` // its directory, below the mount point
	Segments  int64  `json:"segments"`
	First     string `json:"first"` // the file name of the first one
	// BrokerMustStop is set if the running broker has loaded one of them with the wrong size, or not at all.
	BrokerMustStop bool `json:"broker_must_stop,omitempty"`
	// Removed is the number of those whose files are gone, and RemovedAtEnd of those among them that were
	// at an end of the log, which an eviction does not put back.
	Removed      int64 `json:"removed,omitempty"`
	RemovedAtEnd int64 `json:"removed_at_end,omitempty"`
	// Disputed has the file names of those that the broker may have changed itself.
	Disputed []string `json:"disputed,omitempty"`
}
