package form

// This file keeps released names working.

// Words is a released name.
//
// Deprecated: Use [ParseError].
func Words(body string) (reason, message string) {
	return ParseError(body)
}

// Listing is a page of a listing.
type Listing struct {
	Items []Object `json:"items"`
	Next  string   `json:"nextPageToken"` // "" on the last page
}

// Bucket contains the fields of the service's bucket resource that matter to tierfs.
type Bucket struct {
	Versioning struct {
		Enabled bool `json:"enabled"`
	} `json:"versioning"`
	RetentionPolicy struct {
		Seconds int64 `json:"retentionPeriod,string"`
	} `json:"retentionPolicy"`
	DefaultEventBasedHold bool `json:"defaultEventBasedHold"`
	SoftDeletePolicy      struct {
		Seconds int64 `json:"retentionDurationSeconds,string"`
	} `json:"softDeletePolicy"`
	HierarchicalNamespace struct {
		Enabled bool `json:"enabled"`
	} `json:"hierarchicalNamespace"`
	Lifecycle struct {
		Rules []Rule `json:"rule"`
	} `json:"lifecycle"`
}

// Rule is a lifecycle rule of a bucket.
type Rule struct {
	Action struct {
		Type string `json:"type"`
	} `json:"action"`
	Condition struct {
		IsLive                  *bool    `json:"isLive"` // nil matches both live and noncurrent versions
		NumNewerVersions        int64    `json:"numNewerVersions"`
		DaysSinceNoncurrentTime int64    `json:"daysSinceNoncurrentTime"`
		NoncurrentTimeBefore    string   `json:"noncurrentTimeBefore"`
		DaysSinceCustomTime     int64    `json:"daysSinceCustomTime"`
		CustomTimeBefore        string   `json:"customTimeBefore"`
		MatchesPrefix           []string `json:"matchesPrefix"` // key prefixes; empty matches all keys
	} `json:"condition"`
}
