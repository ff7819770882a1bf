package status

// Throughput describes the last minute of the uploads of segments, or of the backup. The status has it
// only if data has waited for a limit throughout that minute.
type Throughput struct {
	// Ingest is the rate at which the broker writes the data that is to be uploaded. Both rates are
	// those before compression. Upload includes the segments that another replica has uploaded.
	Ingest int64 `json:"ingest_bytes_per_second"`
	Upload int64 `json:"upload_bytes_per_second"`
	// Limit is a value of the type [Limit].
	Limit string `json:"limit"`
	// FallingBehind is set if Ingest exceeds Upload and the backlog has grown.
	FallingBehind bool `json:"falling_behind"`
	// GrownInADay is set if data has waited for a whole day, and the backlog has grown meanwhile.
	GrownInADay bool `json:"grown_in_a_day,omitempty"`
}

// Limit is what keeps waiting data from being sent.
type Limit string

// These are the limits.
const (
	NoLimit              Limit = ""
	LimitBandwidth       Limit = "upload.bandwidth"
	LimitConcurrency     Limit = "upload.concurrency"
	LimitPartitionWindow Limit = "partition-window"
	LimitThrottling      Limit = "store-throttling"
	LimitLink            Limit = "link"
	LimitDiskOrCPU       Limit = "disk-or-cpu"
	LimitDisk            Limit = "disk" // what the broker leaves of its bandwidth
	LimitMemory          Limit = "memory"
)

// Trend is how a backlog has developed in the last hour.
type Trend string

// These are the trends.
const (
	TrendBrief     Trend = "" // the backlog is less than an hour old
	TrendGrowing   Trend = "growing"
	TrendSteady    Trend = "steady"
	TrendShrinking Trend = "shrinking"
)

// CutAtTimeLimit is part of [Status.UploadStalledWhy] if two requests for one upload were cut after the
// same time.
const CutAtTimeLimit = "requests are cut at a time limit"
