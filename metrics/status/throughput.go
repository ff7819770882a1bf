package status

// Throughput describes the last minute of the uploads of segments, or of the backup. The status has it
// only if data has waited for a limit throughout that minute.
type Throughput struct {
	// Ingest is the rate at which the broker writes the data that is to be uploaded. Both rates are
	// those before compression. Upload includes the segments that another replica has uploaded.
	Ingest int64 `json:"ingest_bytes_per_second"`
	Upload int64 `json:"upload_bytes_per_second"`
	// Limit is "upload.bandwidth", "upload.concurrency", "partition-window", "store-throttling", "link",
	// "memory", "disk-or-cpu", or "disk" for the bandwidth that the broker leaves.
	Limit string `json:"limit"`
	// FallingBehind is set if Ingest exceeds Upload and the backlog has grown.
	FallingBehind bool `json:"falling_behind"`
	// GrownInADay is set if data has waited for a whole day, and the backlog has grown meanwhile.
	GrownInADay bool `json:"grown_in_a_day,omitempty"`
}
