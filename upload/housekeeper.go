package upload

import (
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/redundancy"
	"github.com/tierfs/tierfs/upload/silent"
)

// Housekeeping configures the comparison of the store with the volume's markers.
type Housekeeping struct {
	Store  *bucket.Bucket // used for listings
	Prefix string         // common prefix of all keys

	Interval       time.Duration // between two passes
	Requests       int           // approximate number of store requests in one pass
	SweepInterval  time.Duration // between two scans for orphans
	MinAge         time.Duration // of an orphan before it is deleted, by the store's clock
	VerifyInterval time.Duration // between two scans for missing objects

	// A pass begins when the mount has served at most IdleRate requests per second for the duration
	// IdleTimeout.
	IdleTimeout time.Duration
	IdleRate    int
	Answered    func() int64 // counts the kernel's requests so far

	Metrics *metrics.Housekeeping // may be nil
}

// housekeeper has the state of the housekeeping loops. Each loop may run once, in its own goroutine.
type housekeeper struct {
	Env
	opt Housekeeping

	redundancy redundancy.Monitor
	silent     silent.SilentMonitor
	// rescanDelay is the time between two scans while objects are missing. It doubles with each scan,
	// because an object may be lost for good. Only Compare uses it.
	rescanDelay time.Duration
}

// newHousekeeper returns the housekeeper of a volume.
func newHousekeeper(env Env, opt Housekeeping) *housekeeper { return &housekeeper{Env: env, opt: opt} }

// AddFindings adds the last results of the loops that examine the store to a status.
func (k *housekeeper) AddFindings(s *status.Status) {
	s.SilentVolumes = k.silent.Volumes()

	compared := k.Volume.Disk.Housekeeping.Read()
	s.Missing = compared.Missing
	s.MissingFirst = compared.First
	s.Verified = compared.Verified

	measured := k.redundancy.Report()
	s.Shared.Ratio = measured.Ratio
	s.Shared.Diverged = measured.Diverged
	s.Shared.Group = k.Volume.Member.GroupName()
	s.Shared.Others = k.Volume.Member.Others()
}

// HousekeepingResult contains the results of the last comparisons with the store.
type HousekeepingResult struct {
	Swept, Verified time.Time // start of the last complete scans; zero if there was none
	Missing         int64     // segments whose objects are missing, or differ in size from their markers
	First           string    // the path of one such segment
	// SharedBytes is the size of all shared segments. SharedPart is the same sum, with each
	// segment's size divided by the number of volumes that referenced it.
	SharedBytes, SharedPart int64
}

// HousekeepingResult returns the results of the last comparisons with the store. It reads a small file.
func (k *housekeeper) HousekeepingResult() HousekeepingResult {
	h := k.Volume.Disk.Housekeeping.Read()
	return HousekeepingResult{h.Swept, h.Verified, h.Missing, h.First, h.SharedBytes, h.SharedPart}
}
