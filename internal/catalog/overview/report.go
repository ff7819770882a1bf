// Package overview describes the clusters of a store from the heartbeats and the status summaries of
// their volumes, for `tierfs status --from` and the status page. It only reads.
package overview

import (
	"time"

	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// Report is the result of [Read]. Its JSON encoding is the output of `tierfs status --from --json`.
// Its texts come from the store, and may contain any character.
type Report struct {
	// Now is the time to which all ages refer: this machine's, unless a heartbeat is newer.
	Now      time.Time `json:"now"`
	Clusters []Cluster `json:"clusters"` // by id
}

// Cluster returns the cluster with the given id, or nil.
func (r *Report) Cluster(id string) *Cluster {
	for i := range r.Clusters {
		if r.Clusters[i].ID == id {
			return &r.Clusters[i]
		}
	}
	return nil
}

// NameStore puts the store's URL into the commands that the report's problems suggest.
func (r *Report) NameStore(advice human.Advice) {
	for _, c := range r.Clusters {
		for i, p := range c.Problems {
			c.Problems[i].Fix = advice.Complete(p.Fix)
		}
	}
}

// Cluster describes the volumes that have one cluster id.
type Cluster struct {
	ID       string    `json:"id"`       // empty for the volumes that have none
	Problems []Problem `json:"problems"` // one for each code or replaced volume, errors first
	Volumes  []Volume  `json:"volumes"`  // by node id and name
	// BrokersChecked is set if a mount has reported which brokers Kafka lists.
	BrokersChecked bool   `json:"brokers_checked"`
	Totals         Totals `json:"totals"`
}

// Problem is a problem of one or more volumes, in the words of the first.
type Problem struct {
	status.Problem
	Cluster string   `json:"cluster"`
	Affects []string `json:"affects"` // such as "broker 3", or "volume NAME" without a node id
}

// Health is the state of a volume in one word.
type Health string

// The first four values are those of a running mount with a current summary.
const (
	OK        Health = "ok"
	Starting  Health = "starting"
	Warning   Health = "warning"
	Error     Health = "error"
	Unknown   Health = "unknown"   // it has no usable summary
	Silent    Health = "silent"    // its heartbeat is overdue
	Unmounted Health = "unmounted" // its mount ended cleanly
	Replaced  Health = "replaced"  // its broker has a new disk in its place
	NoMount   Health = "no-mount"  // Kafka lists the broker, and the store has no volume of it
)

// Volume describes a volume, or a broker without one.
type Volume struct {
	Name string `json:"name"` // empty for [NoMount]
	Node string `json:"node"`
	Host string `json:"host"`
	// Clone is set for `restore --as` or a fork. A clone counts for neither totals nor problems.
	Clone  bool   `json:"clone,omitempty"`
	Health Health `json:"health"`
	// Problems has the codes of its problems, and Severity the highest severity among them.
	Problems []string        `json:"problems"`
	Severity status.Severity `json:"severity,omitempty"`
	// Heartbeat and Published are when the last heartbeat and the summary were written, by the store's
	// clock. Each is zero if there is no such object.
	Heartbeat time.Time        `json:"heartbeat,omitzero"`
	Published time.Time        `json:"published,omitzero"`
	Summary   *summary.Summary `json:"summary,omitempty"` // without its list of brokers

	cluster    string
	directory  string    // Kafka's directory id; empty if unknown
	claimed    time.Time // when the owner object was written
	lastPoint  time.Time // of its cluster; zero if there is none, or the volume promises none
	heartbeats bool      // its mount writes them
	unmounted  bool
	unusable   error // why the summary or the owner object cannot be read
	problems   []status.Problem
}

// Totals sum up the summaries of a cluster. Of a dead volume, they include only the objects.
type Totals struct {
	// Volumes counts the cluster's volumes, and Summaries those that the other fields include.
	Volumes   int `json:"volumes"`
	Summaries int `json:"summaries"`
	summary.Sizes
	// SharingRatio is the bytes stored per byte of recent segments, or 0 if no mount has measured it.
	SharingRatio float64 `json:"sharing_ratio,omitempty"`
	Costs        []Cost  `json:"costs"` // one for each currency
}

// Cost is the sum of the mounts' own estimates.
type Cost struct {
	status.Cost
	Volumes int `json:"volumes"` // that have prices in this currency
}
