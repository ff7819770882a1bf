package attachplan

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

const (
	// PollInterval is the time between a mount's checks for a request.
	PollInterval = 10 * time.Second
	// ResponseInterval is the time between the responses of a mount that has not finished.
	ResponseInterval = 5 * time.Second
	// RequestLifetime is how long a request is valid after it was written. It allows for clock skew.
	RequestLifetime = 15 * time.Minute
)

// Request asks the mounts of a cluster to prepare a plan, or to discard one. A request for neither
// only reserves the mailbox for its command.
type Request struct {
	ID      string    `json:"id"`      // see [NewID]
	Written time.Time `json:"written"` // by the writer's clock
	// Plan is the plan to prepare, and Shares assign its directories to the mounts.
	Plan   *Plan   `json:"plan,omitempty"`
	Shares []Share `json:"shares,omitempty"`
	// Discard is the id of the plan whose unopened directories all mounts remove.
	Discard string `json:"discard,omitempty"`
}

// Share has the names of the directories that one mount prepares.
type Share struct {
	Address
	Partitions []string `json:"partitions"`
}

// Address identifies a mount of a cluster.
type Address struct {
	Node int32 `json:"node"`
	// LogDirDigest is a digest of the mount point. It is empty for a broker's only log directory,
	// which the broker may know under another path.
	LogDirDigest string `json:"log_dir_digest,omitempty"`
}

// AddressOf returns the address of a broker's mount. logDir is empty for the broker's only one.
func AddressOf(node int32, logDir string) Address {
	if logDir == "" {
		return Address{Node: node}
	}
	return Address{node, fmt.Sprintf("%016x", xxh3.HashString(logDir))}
}

// Matches reports whether a is the address of the mount at logDir.
func (a Address) Matches(node int32, logDir string) bool {
	return a == AddressOf(node, "") || a == AddressOf(node, logDir)
}

// Response is the state of a request on one mount. It only tells the command when to continue:
// a topic is created on the strength of the [Confirmation] objects.
type Response struct {
	Written time.Time `json:"written"` // by the writer's clock
	Node    int32     `json:"node"`
	LogDir  string    `json:"log_dir"` // the mount point
	// Done and Total count the steps of a preparation. Total can grow.
	Done     int64  `json:"done"`
	Total    int64  `json:"total"`
	Finished bool   `json:"finished"`
	Error    string `json:"error,omitempty"` // why the finished request has failed
}

// Validate fails if the request is inconsistent, or has expired.
func (r *Request) Validate(now time.Time) error {
	switch {
	case now.Sub(r.Written).Abs() > RequestLifetime:
		return fmt.Errorf("the request has expired: it was written at %s, and the mount's time is %s; correct the clocks",
			r.Written.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case r.Plan == nil && (r.Discard == "" || ValidID(r.Discard)):
		return nil
	case r.Plan == nil || r.Discard != "":
		return errors.New("the request must have either a plan, or the id of a plan to discard")
	case slices.ContainsFunc(r.Shares, func(s Share) bool { return len(s.Partitions) == 0 }):
		return errors.New("the request has a share without partitions")
	case slices.ContainsFunc(r.Plan.Topics, isInternal):
		return errors.New("the plan has one of Kafka's internal topics")
	}
	return r.Plan.Validate()
}

// isInternal reports whether a broker would load a topic's records as its own state.
func isInternal(t Topic) bool {
	return slices.Contains([]string{
		"__cluster_metadata", "__consumer_offsets", "__transaction_state", "__share_group_state", "__mirror_state",
		"__remote_log_metadata",
	}, t.Name)
}
