// Package summary defines the status summary that each mount publishes in the store, and reads and
// writes its object. Only the exit status of a recovery can depend on a summary, and no housekeeping does.
//
// The object is {prefix}/_status/{volume}.summary, in the encoding of package bucket.
package summary

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

var (
	// ErrCorrupt reports a summary that is damaged.
	ErrCorrupt = objstore.Fault(errors.New("corrupt or truncated status summary"))
	// ErrNewer reports a summary in a format version that this version does not know.
	ErrNewer = errors.New("the status summary was written by a later version of tierfs")
)

var format = bucket.EnvelopeFormat{Version: 1, MaxStored: 256 << 10, MaxPlain: 1 << 20, Corrupt: ErrCorrupt, Newer: ErrNewer}

// Summary is the status of one mount. Its texts may contain any character.
type Summary struct {
	// VolumeID and Epoch are those of the mount's claim. A summary of another claim is outdated.
	VolumeID string `json:"volume_id"`
	Epoch    uint64 `json:"epoch"`
	// WantsName is the volume's name if another volume has that name in the store. The summary is then
	// stored under the volume's id. Replaces is set if the other volume is this one's previous disk.
	WantsName string `json:"wants_name,omitempty"`
	Replaces  bool   `json:"replaces,omitempty"`

	Cluster    string `json:"cluster,omitempty"`   // Kafka's cluster id
	Node       string `json:"node,omitempty"`      // Kafka's node id
	Directory  string `json:"directory,omitempty"` // Kafka's directory id
	Host       string `json:"host"`
	Mountpoint string `json:"mountpoint"`
	Version    string `json:"version"`
	Page       string `json:"page,omitempty"` // the http or https URL of the status page

	// BrokerStopped is set if the directory is formatted for Kafka, and no broker has it open.
	BrokerStopped bool `json:"broker_stopped,omitempty"`
	// BrokerChanged is when BrokerStopped last changed, or zero if that is unknown.
	BrokerChanged time.Time `json:"broker_changed,omitzero"`
	// Starting is set while the sizes are incomplete, because the mount is scanning its directories.
	Starting bool             `json:"starting,omitempty"`
	Problems []status.Problem `json:"problems,omitempty"`

	Sizes
	// Uploads is nil in a summary of version 0.4.0.
	Uploads *Uploads `json:"uploads,omitempty"`
	// SharingRatio is [status.Shared.Ratio].
	SharingRatio float64 `json:"sharing_ratio,omitempty"`
	// Backup is [status.Backup.State], "starting" before the first round, or empty without a backup.
	Backup           string             `json:"backup,omitempty"`
	BackupAgeSeconds float64            `json:"backup_age_seconds,omitempty"`
	BackupExcluded   []status.Exclusion `json:"backup_excluded,omitempty"`
	// PointIntervalSeconds is backup.interval if the mount takes part in writing recovery points, and otherwise 0.
	PointIntervalSeconds float64      `json:"point_interval_seconds,omitempty"`
	Cost                 *status.Cost `json:"cost,omitempty"`
	StoragePrice         float64      `json:"storage_gib_month,omitempty"` // on which Cost is based
	// Brokers are the running brokers as Kafka lists them. It is empty without a working connection.
	Brokers []Broker `json:"brokers,omitempty"`
	// AutoSeedSeconds is kafka.auto_seed_timeout. It is 0 unless the mount seeds automatically and reaches
	// Kafka, and in a summary of version 0.4.0, which does not prefer the leader's segments.
	AutoSeedSeconds float64 `json:"auto_seed_timeout_seconds,omitempty"`
}

// Sizes are numbers of bytes that can be summed over the volumes of a cluster.
type Sizes struct {
	DiskSize int64 `json:"disk_size_bytes"`
	DiskUsed int64 `json:"disk_used_bytes"`
	Local    int64 `json:"local_bytes"`
	Remote   int64 `json:"remote_bytes"` // evicted
	// Stored is the volume's part of the segments in the store. Saved is how much more that would be
	// without sharing.
	Stored int64 `json:"stored_bytes"`
	Saved  int64 `json:"saved_bytes"`
	// Tails and Removed are [status.Stored.TailBytes] and [status.Stored.RemovedBytes].
	Tails   int64 `json:"tail_bytes"`
	Removed int64 `json:"removed_bytes"`
	// LocalLog is [status.Status.LocalLogBytes]. It is nil in a summary up to version 0.6.0.
	LocalLog *int64 `json:"local_log_bytes,omitempty"`
}

// LocalLogSize returns the size of the local segments, or their disk space if only that is known.
func (s Sizes) LocalLogSize() int64 {
	if s.LocalLog == nil {
		return s.Local
	}
	return *s.LocalLog
}

// Broker is a broker that Kafka lists.
type Broker struct {
	Node string `json:"node"`
	Host string `json:"host"`
	Port int32  `json:"-"` // not published: no mount may connect to an address from the store
}

// maxNumber bounds the numbers of a summary, so that their sums are finite.
const maxNumber = 1 << 56

// decode fails with [ErrCorrupt] or [ErrNewer]. It drops a page address that is not safe as a link,
// and makes an unknown severity an error.
func decode(b []byte) (*Summary, error) {
	var s Summary
	if err := format.Decode(b, &s); err != nil {
		return nil, err
	}
	if err := s.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if !isWebAddress(s.Page) {
		s.Page = ""
	}
	for i, p := range s.Problems {
		if p.Severity != status.SeverityWarning {
			s.Problems[i].Severity = status.SeverityError
		}
	}
	return &s, nil
}

func (s *Summary) validate() error {
	if s.VolumeID == "" {
		return errors.New("no volume id")
	}
	numbers := []float64{s.SharingRatio, s.BackupAgeSeconds, s.PointIntervalSeconds, s.StoragePrice}
	for _, size := range []int64{s.DiskSize, s.DiskUsed, s.Local, s.LocalLogSize(), s.Remote, s.Stored, s.Saved, s.Tails, s.Removed} {
		numbers = append(numbers, float64(size))
	}
	if u := s.Uploads; u != nil {
		numbers = append(numbers, u.Current.Threshold, u.Current.Total(), u.Removed.Threshold, u.Removed.Total())
	}
	if s.Cost != nil {
		numbers = append(numbers, s.Cost.StorageMonth, s.Cost.HistoryMonth, s.Cost.DiskMonth, s.Cost.RequestsToday)
	}
	for _, n := range numbers {
		if n < 0 || n > maxNumber {
			return fmt.Errorf("the number %g is out of range", n)
		}
	}
	_, err := json.Marshal(s.Problems) // some times can be parsed, but not printed
	return err
}

func isWebAddress(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && u.User == nil
}
