package status

// BrokerLimits has what a Kafka broker's process uses of the two limits that its segments count
// against. The figures of a process with thousands of open files come from a sample.
type BrokerLimits struct {
	// Segments includes the broker's other log directories, if its open files can be read.
	Segments int64 `json:"segments"`
	// OtherFiles counts the open files that are not segments, such as connections.
	OtherFiles int64 `json:"other_files"`
	// TransactionIndexes counts those of OtherFiles that are the .txnindex files of segments.
	TransactionIndexes int64 `json:"transaction_indexes,omitempty"`
	// FileLimit is the process's RLIMIT_NOFILE, and MappingLimit is vm.max_map_count. A limit is 0 if
	// it is unknown.
	FileLimit    int64 `json:"file_limit"`
	MappingLimit int64 `json:"mapping_limit"`

	// SegmentsPerDay is the rate of new segments in the examined log directories, and Growth is how
	// many more segments than today their retention leads to.
	SegmentsPerDay float64 `json:"segments_per_day"`
	Growth         int64   `json:"growth_segments"`
	// AssumedGrowth is the part of Growth from logs whose retention is unlimited or unknown. Those
	// are assumed to grow for a year.
	AssumedGrowth int64 `json:"assumed_growth_segments"`
}
