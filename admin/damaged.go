package admin

// Damaged describes the segments of a partition that differ from their objects. The objects are kept.
type Damaged struct {
	Partition string `json:"partition"` // its directory, below the mount point
	Segments  int64  `json:"segments"`
	First     string `json:"first"` // the file name of the first one
	// BrokerMustStop is set if the running broker has loaded one of them with the wrong size.
	BrokerMustStop bool `json:"broker_must_stop,omitempty"`
}
