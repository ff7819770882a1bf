package housekeep

import (
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/housekeep/redundancy"
	"github.com/tierfs/tierfs/upload/loop"
)

// Options configure the comparison of the store with the volume's markers.
type Options struct {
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

// Housekeeper has the state of the housekeeping loops. Each loop may run once, in its own goroutine.
type Housekeeper struct {
	loop.Env
	opt Options

	redundancy redundancy.Monitor
	silent     SilentMonitor
	// rescanDelay is the time between two scans while objects are missing. It doubles with each scan,
	// because an object may be lost for good. Only CompareStore uses it.
	rescanDelay time.Duration
}

// New returns the housekeeper of a volume.
func New(env loop.Env, opt Options) *Housekeeper {
	return &Housekeeper{Env: env, opt: opt}
}

// AddFindings adds the last results of the loops that examine the store to a status.
func (k *Housekeeper) AddFindings(s *status.Status) {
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

// Result contains the results of the last comparisons with the store.
type Result struct {
	Swept, Verified time.Time // start of the last complete scans; zero if there was none
	Missing         int64     // segments whose objects are missing, or differ in size from their markers
	First           string    // the path of one such segment
	// SharedBytes is the size of all shared segments. SharedPart is the same sum, with each
	// segment's size divided by the number of volumes that referenced it.
	SharedBytes, SharedPart int64
}

// Result returns the results of the last comparisons with the store. It reads a small file.
func (k *Housekeeper) Result() Result {
	h := k.Volume.Disk.Housekeeping.Read()
	return Result{h.Swept, h.Verified, h.Missing, h.First, h.SharedBytes, h.SharedPart}
}
