// Package admin lets users and monitoring talk to a running daemon: through a control
// socket for the commands of tierfs, and an HTTP listener for monitoring.
//
// It promises:
//   - Only root can reach the control socket: it lies in a directory with mode 0700.
//   - Every user can read the status from a second socket, which serves nothing else.
//   - Each mount has a control socket of its own. Its name is the volume's id, with a
//     number if another copy of the source is mounted on this machine. /proc/self/mountinfo
//     shows that name as the source of the mount. So a command finds the daemon of a mount
//     without touching the mount.
//   - A socket that a dead daemon has left is replaced, that of a living one never. A daemon
//     that takes a mount over goes on with the same socket: connections wait meanwhile.
//   - The HTTP listener shows and changes nothing: metrics, health, status.
//   - Close waits for every request.
//
// The requests are answered by a Daemon, so that this package knows neither segments nor
// stores.
//
// On disk: /run/tierfs/<volume id>.sock, or <volume id>-2.sock and so on, gone after a clean stop.
// The status socket has the same name in /run/tierfs-status.
//
// On the socket: HTTP with JSON bodies. GET /status (topics=true for the list
// of topics), GET /partitions, GET /segments?partition=PATH, POST /pause, /resume, /unmount, and
// POST /evict, /check, /rehydrate, /plant and /cache/warm, which answer with one JSON value a
// line: Line. POST /cache/drop empties the chunk cache, and POST /evict/dry-run predicts an
// eviction. POST /upgrade
// answers before the daemon's binary is replaced, and with an error if it cannot be. POST
// /own takes the volume over. An error is {"error": "one line"} with a status of 4xx or 5xx.
package admin

import (
	"context"
	"errors"
	"time"
)

// ErrNotFound: there is nothing with that name. Daemons wrap it.
var ErrNotFound = errors.New("not found")

// ErrBusy: somebody uses the mount. Daemons wrap it.
var ErrBusy = errors.New("in use")

// Daemon answers the requests to a running mount. All methods may be called in parallel.
type Daemon interface {
	// Status describes the mount; the list of topics only if it is asked for.
	// It never waits for the store.
	Status(topics bool) Status
	// Segments lists a partition by its path below the mount point.
	Segments(partition string) ([]Segment, error)
	// Evict uploads and evicts what is due, and returns when that is done or ctx
	// ends. progress is called for each step, by one goroutine at a time.
	Evict(ctx context.Context, what EvictRequest, progress func(EvictStep)) (EvictResult, error)
	// Check looks for what is wrong with the records and their objects; report
	// and progress are called by one goroutine at a time.
	Check(ctx context.Context, what CheckRequest, report func(Finding), progress func(Progress)) (CheckResult, error)
	// Pause stops uploads, evictions and deletions, or lets them go on.
	Pause(paused bool)
	// Unmount unmounts if nobody is in the mount, or says who is (ErrBusy).
	Unmount() error
	// Upgrade makes sure that a binary can take the mount over. commit, called when
	// the answer is out, hands it over: it returns only if that failed.
	Upgrade(ctx context.Context, what UpgradeRequest) (commit func() error, err error)
}

// Status is what `tierfs status --json` prints.
type Status struct {
	// Problems are what is wrong now, the worst first. It is null from daemons that did not say.
	Problems []Problem `json:"problems"`

	PID        int    `json:"pid"`
	Binary     string `json:"binary"` // path, as the kernel names it
	Holder     Holder `json:"holder"`
	Host       Host   `json:"host,omitzero"`
	Writes     string `json:"writes"`               // through or writeback
	WritesWhy  string `json:"writes_why,omitempty"` // why not writeback
	Takeovers  uint64 `json:"takeovers"`            // by other daemons, since the mount
	Version    string `json:"version"`
	Source     string `json:"source"`
	Mountpoint string `json:"mountpoint"`
	Layout     string `json:"layout"` // "" while it is not known

	Hostname string `json:"hostname,omitempty"`
	BrokerID string `json:"broker_id,omitempty"` // Kafka's node.id

	Volume     string `json:"volume"` // the id
	VolumeName string `json:"volume_name"`
	Owner      bool   `json:"owner"`
	OwnerWhy   string `json:"owner_why,omitempty"` // why not
	Store      Store  `json:"store"`
	Paused     bool   `json:"paused"`
	// PausedSince is the zero time if that is not known.
	PausedSince time.Time `json:"paused_since,omitzero"`
	// Disowned: the store says that this mount is not the owner. While nobody knows, Owner is false, too.
	Disowned bool `json:"disowned,omitempty"`
	// Started is when this daemon began to serve. It counts from then on.
	Started time.Time `json:"started,omitzero"`
	Disk    Disk      `json:"disk"`

	// Unread counts the directories that the start has still to read. What is in them is missing in the numbers below.
	Unread   int64            `json:"unread,omitempty"`
	Segments map[string]int64 `json:"segments"` // by state
	Bytes    map[string]int64 `json:"bytes"`    // by place

	NotEvictableBytes map[string]int64 `json:"not_evictable_bytes"` // by reason
	// WaitingSince is when the first of the sealed segments among them was sealed, by reason.
	WaitingSince        map[string]time.Time `json:"waiting_since,omitempty"`
	UploadStalled       bool                 `json:"upload_stalled"`
	UploadStalledWhy    string               `json:"upload_stalled_why,omitempty"`
	UploadLagBytes      int64                `json:"upload_lag_bytes"`
	UploadOldestSeconds float64              `json:"upload_oldest_seconds"`
	// UnstoredOldestSeconds is the age of the oldest segment that is in no store, since it was begun; active ones count.
	UnstoredOldestSeconds float64 `json:"unstored_oldest_seconds"`
	UnstoredOldest        string  `json:"unstored_oldest,omitempty"`        // the directory of that segment
	UnstoredOldestActive  bool    `json:"unstored_oldest_active,omitempty"` // the broker has yet to seal it
	UnstoredOldestCure    string  `json:"unstored_oldest_cure,omitempty"`   // the broker's setting that seals it earlier
	UploadsQueued         int64   `json:"uploads_queued"`
	UploadsRunning        int64   `json:"uploads_running"`
	ColdReadsWaiting      int64   `json:"cold_reads_waiting"`
	// FailedReads are those of evicted data that were answered with an error.
	FailedReads FailedReads `json:"failed_reads"`
	Tombstones  int64       `json:"tombstones"`
	Shared      Shared      `json:"shared"`
	Quarantined int64       `json:"quarantined"`
	// What the last whole comparison of the store with the volume's records has found: segments whose object is missing there, the
	// path of one, and when it began. It is the zero time if there was none.
	Missing      int64     `json:"missing"`
	MissingFirst string    `json:"missing_first,omitempty"`
	Verified     time.Time `json:"verified,omitzero"`
	// Odd counts segments that are not what their broker writes. They are kept as they are.
	Odd   int64 `json:"odd"`
	Cache Cache `json:"cache"`

	// Today are the requests to the store since midnight, or since the daemon began.
	Today Requests `json:"today"`
	// Cost is nil if the settings have no prices.
	Cost *Cost `json:"cost,omitempty"`

	// IdleRules are the names in retention.topic that match no topic of this log directory.
	IdleRules []string `json:"idle_rules,omitempty"`
	// IdleRuleWarnings has a line for each of them, with what was probably meant.
	IdleRuleWarnings []string `json:"idle_rule_warnings,omitempty"`
	// Fenced are the directories of partitions that the broker has set aside, below the mount point.
	Fenced []string `json:"fenced,omitempty"`
	// Strays are the partition directories that Kafka has renamed to end in -stray, sorted by path.
	Strays []Stray `json:"strays,omitempty"`
	// SetAside are the directories with segments that followed an offset gap, below the mount point.
	SetAside []string `json:"set_aside,omitempty"`
	// SilentVolumes are the other volumes of the store that no mount serves, sorted by name.
	SilentVolumes []SilentVolume `json:"silent_volumes,omitempty"`

	BrokerStarts []BrokerStart `json:"broker_starts,omitempty"` // those that go on
	Topics       []Topic       `json:"topics,omitempty"`
}

// Cost is money by the prices of the settings. A price that is missing there counts as 0.
type Cost struct {
	Currency      string  `json:"currency,omitempty"`
	StorageMonth  float64 `json:"storage_month"`  // what is in the store, for a month
	DiskMonth     float64 `json:"disk_month"`     // what disks for the evicted bytes would cost in a month
	RequestsToday float64 `json:"requests_today"` // those of Today, with the bytes that were received
}

// Shared says what the volume has in the store together with others.
type Shared struct {
	Group    string `json:"group,omitempty"` // of volumes with which it shares what it uploads; "": none
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`
	// SavedBytes are those that the store would have besides if this volume shared nothing, about. Those of all volumes of the group add up.
	SavedBytes int64 `json:"saved_bytes"`
	// Others are the names of the other volumes of the group that were there within hours.
	Others []string `json:"others,omitempty"`
	// Ratio is the bytes stored per byte of log, for recent segments. It is 0 until it is measured.
	Ratio float64 `json:"ratio,omitempty"`
	// Diverged are the partitions whose replicas have different segment boundaries, sorted by name.
	Diverged []Diverged `json:"diverged,omitempty"`
}

// BrokerStart is how far the start of a broker has come. What it reads waits for the store without limit.
type BrokerStart struct {
	PID              int       `json:"pid"`
	Since            time.Time `json:"since"`
	SegmentsOpened   int64     `json:"segments_opened"`    // by this daemon's count
	EvictedBytesRead int64     `json:"evicted_bytes_read"` // of segments that are in the store only; by this daemon's count
}

// Holder is who keeps what outlives a daemon.
type Holder struct {
	Kind string `json:"kind"` // process, systemd, none
	PID  int    `json:"pid"`
}

// Store is the object store as the daemon sees it.
type Store struct {
	Backend   string `json:"backend"`
	Location  string `json:"location"` // for people, without secrets
	Reachable bool   `json:"reachable"`
	Error     string `json:"error,omitempty"` // why not
	// Cause is the kind of that error: auth, settings, throttled, unmounted or away.
	Cause string    `json:"cause,omitempty"`
	Since time.Time `json:"since,omitzero"` // when the first request failed
}

// Cache is the state of the chunk cache.
type Cache struct {
	Bytes    int64  `json:"bytes"`
	Budget   int64  `json:"budget_bytes"`
	Chunks   int64  `json:"chunks"`
	Hits     uint64 `json:"hits"`
	Misses   uint64 `json:"misses"`
	Degraded bool   `json:"degraded"`

	// What was fetched again within the last hour although it had been there within an hour before, and the budget
	// that would have kept it; 0: nothing.
	RefetchedBytes int64 `json:"refetched_bytes"`
	WantedBytes    int64 `json:"wanted_bytes"`
}

// Topic is what of a topic is where.
type Topic struct {
	Name        string           `json:"name"`
	Partitions  int64            `json:"partitions"`
	Segments    map[string]int64 `json:"segments"`
	LocalBytes  int64            `json:"local_bytes"`
	RemoteBytes int64            `json:"remote_bytes"`
	// UploadedBytes are those of LocalBytes that the store has, too.
	UploadedBytes int64 `json:"uploaded_bytes"`
	// CachedBytes are in the chunk cache.
	CachedBytes int64 `json:"cached_bytes"`
	// OldestLocal is when the oldest record was made of which the bytes are still local.
	OldestLocal time.Time `json:"oldest_local,omitzero"`
	// Rule is the local retention in force, for people.
	Rule     string `json:"rule,omitempty"`
	LagBytes int64  `json:"upload_lag_bytes"`
	Why      string `json:"why,omitempty"` // why it is not tiered
}

// Segment is one line of `tierfs ls`.
type Segment struct {
	Stem string  `json:"stem"`          // 20 digits
	End  *uint64 `json:"end,omitempty"` // last offset, nil while it is not known
	Size int64   `json:"size"`          // bytes, as the broker sees it
	// Allocated is what it takes on the local disk, in bytes.
	Allocated int64  `json:"allocated"`
	State     string `json:"state"`
	Why       string `json:"why,omitempty"` // why it may not be evicted
	// WhyLabel is Why in words for people, which may change between versions.
	WhyLabel string `json:"why_label,omitempty"`
	// First and Last are when its first and its last record were made, as far as that is known.
	First time.Time `json:"first_record,omitzero"`
	Last  time.Time `json:"last_record,omitzero"`
	// Until is when retention ends for a local segment that may be evicted, and Kept says which rule that is.
	Until time.Time `json:"until,omitzero"`
	Kept  string    `json:"kept,omitempty"`
	// KeptLabel is Kept in words for people, which may change between versions.
	KeptLabel string `json:"kept_label,omitempty"`
	// Object is the key of its object in the store.
	Object string `json:"object,omitempty"`
	Odd    string `json:"odd,omitempty"` // in what way it is not what its broker writes; it is kept as it is
}

// EvictRequest says what to evict.
type EvictRequest struct {
	Topic string `json:"topic"` // pattern; "" = every topic
	All   bool   `json:"all"`   // not only what retention says
}

// EvictStep is one thing that an eviction did.
type EvictStep struct {
	Action  string `json:"action"`  // upload, evict, wait
	Segment string `json:"segment"` // path below the mount point
	Bytes   int64  `json:"bytes"`
	// Done and Total count bytes of the whole request, as far as it is known now.
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
	// Why is what a wait is for.
	Why string `json:"why,omitempty"`
}

// EvictResult is the end of an eviction. What was in the store or remote already when it began is counted apart: the daemon
// uploads and evicts all the time.
type EvictResult struct {
	Uploaded            int64    `json:"uploaded"` // segments
	UploadedBytes       int64    `json:"uploaded_bytes"`
	UploadedBefore      int64    `json:"uploaded_before"` // of what was to be evicted
	UploadedBeforeBytes int64    `json:"uploaded_before_bytes"`
	Evicted             int64    `json:"evicted"`
	EvictedBytes        int64    `json:"evicted_bytes"`
	EvictedBefore       int64    `json:"evicted_before"` // of the topics asked for
	EvictedBeforeBytes  int64    `json:"evicted_before_bytes"`
	Stayed              []Stayed `json:"stayed"`
	// Cause is the first error of an upload or an eviction that kept a segment local.
	Cause string `json:"cause,omitempty"`
}

// Stayed is what stayed local, by reason.
type Stayed struct {
	Reason   string `json:"reason"`
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`
}

// UpgradeRequest says to what.
type UpgradeRequest struct {
	Binary string `json:"binary"` // path
}

// CheckRequest says how far a check goes.
type CheckRequest struct {
	Deep bool `json:"deep"` // also read every byte, below and in the store
	// Each is how many findings of one kind are reported at most; 0: all. The result counts all of them.
	Each int64 `json:"each,omitempty"`
}

// Finding is something that is wrong.
type Finding struct {
	Path    string `json:"path"`    // below the source
	Problem string `json:"problem"` // what is wrong
	Remedy  string `json:"remedy"`  // what to do
	// Kind is the same for findings that have a cause in common; "" from daemons before there were groups.
	Kind string `json:"kind,omitempty"`
}

// Repair is something that `tierfs check --repair` has put right.
type Repair struct {
	Path string `json:"path"` // below the source
	Done string `json:"done"` // what was wrong, and what was done
}

// Progress is how far a check has come.
type Progress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
}

// CheckResult is the end of a check.
type CheckResult struct {
	Partitions int64 `json:"partitions"`
	Records    int64 `json:"records"` // markers that were read
	Objects    int64 `json:"objects"` // objects that were looked for in the store
	Findings   int64 `json:"findings"`
	// Groups are the findings by their kinds; nil from daemons that report each finding. It is a pointer because results can be compared.
	Groups *[]FindingGroup `json:"groups,omitempty"`
}

// ByKind returns Groups.
func (r CheckResult) ByKind() []FindingGroup {
	if r.Groups == nil {
		return nil
	}
	return *r.Groups
}

// FindingGroup is what a check found of one kind.
type FindingGroup struct {
	Kind       string `json:"kind"`
	Findings   int64  `json:"findings"`
	Files      int64  `json:"files"`      // in which something was found
	Partitions int64  `json:"partitions"` // directories of these files
	Problem    string `json:"problem"`    // what is wrong with all of them
	Cause      string `json:"cause"`      // what may have caused it, and what to do
}

// Line is one line of the answer to POST /evict, /check, /rehydrate or /plant: any number of steps,
// findings and progress, and one result or error at the end.
type Line struct {
	Step       *EvictStep       `json:"step,omitempty"`
	Finding    *Finding         `json:"finding,omitempty"`
	Repaired   *Repair          `json:"repaired,omitempty"` // only printed by `tierfs check --json`
	Progress   *Progress        `json:"progress,omitempty"`
	Evicted    *EvictResult     `json:"evicted,omitempty"`
	Checked    *CheckResult     `json:"checked,omitempty"`
	Rehydrated *RehydrateResult `json:"rehydrated,omitempty"`
	Planted    *PlantResult     `json:"planted,omitempty"`
	Warmed     *WarmResult      `json:"warmed,omitempty"`
	Error      string           `json:"error,omitempty"`
}
