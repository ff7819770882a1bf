// Package ownership decides whether a mount owns its volume. Only the owner may upload, evict and
// delete, so a copied or rolled-back disk cannot delete objects that the original still needs.
//
// A [Manager] keeps the volume's identity and epoch, claims the volume in the store, writes
// heartbeats, and moves or forks the volume when an operator takes ownership at another location.
// docs/internals/ownership.md describes the protocol.
//
// # Guarantees
//
//   - Open does not access the store.
//   - A nonce or a heartbeat serial number is durable on the disk before the store has it.
//   - A mount that does not try to claim the volume changes neither the owner object nor a heartbeat.
//   - A fork that was interrupted is finished before the next claim.
//
// # State
//
// The package writes .tierfs/volume, .tierfs/epoch and .tierfs/fork on the disk, and the owner
// object and the heartbeats in the store. Package backing defines their formats.
//
// # Lock order
//
// Manager.checking comes before every lock of the [Volume] and the registry. It is a semaphore that
// is held across store requests, and a wait for it ends with the caller's context. Manager.mu is a
// leaf and guards only memory. The methods without a context take at most Manager.mu, so their
// callers may hold any lock, except that [Manager.OwnIncarnation] takes [backing.Registry.Lock].
//
// Neither the identity nor the registry shares a lock with the segment table. That is safe for these
// reasons:
//
//   - The id, instance, epoch, nonce and saved epoch are under one lock, and a reader copies them
//     together. The name never changes.
//   - The result of a check can be outdated as soon as it is read, so no lock could tie it to the
//     segment table. Deletions read the owner object again instead.
//   - A fork changes the id before the mount's first claim. Uploads and deletions start only after
//     that claim, so none of them sees both ids.
//   - A registry entry is added before any partition or marker names its incarnation. It is removed
//     only under the registry's lock, after a search for its uses under the same lock.
//   - The orphan sweep needs the partitions and the registry at one instant. It copies the registry
//     while it holds the segment table lock.
package ownership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
)

// ErrNotOwner reports that another instance owns the volume, that the backing directory was rolled
// back, or that the settings differ from the volume's recorded location.
var ErrNotOwner = errors.New("this mount does not own its volume")

// Volume is the part of a mounted volume that a Manager needs. The Manager calls it only from
// methods that take a context, one call at a time.
type Volume interface {
	// FindSegments looks in the store for a sample of the uploaded segments, or of the evicted ones
	// only. It reports that none was found only after all directories are scanned.
	FindSegments(ctx context.Context, evictedOnly bool) (Sample, error)
	// ConfirmsStore reports whether the store has a segment of the volume, or the volume is known
	// to have uploaded none. It does not wait for the scan, and returns false after an error.
	ConfirmsStore(ctx context.Context) bool
	// FirstMissing returns the key of an evicted segment that the store lacks, or "". It checks a
	// sample that includes the newest segment.
	FirstMissing(ctx context.Context) (string, error)
	// NoteTakeover records durably that objects written before the given store time may be unknown
	// to this backing directory.
	NoteTakeover(at time.Time) error
	// NoteUnconfirmed records durably that objects written in a period may be unknown to this backing
	// directory.
	NoteUnconfirmed(backing.Period) error
	// Disinherit detaches a new clone from the original's objects. It must be repeatable.
	Disinherit(ctx context.Context, fork backing.Fork) error
}

// Sample is the result of [Volume.FindSegments].
type Sample struct {
	Found   bool // the store has at least one of the segments
	Checked int  // the number of segments that were requested
	Total   int  // the number of segments from which the sample was drawn
}

// Options configure a Manager. The descriptors remain the caller's, and must outlive the Manager.
type Options struct {
	Root     int // descriptor of the backing directory
	StateDir int // descriptor of .tierfs
	Volume   Volume
	Registry *backing.Registry

	Store         *bucket.Bucket   // nil if no store is configured; every check then fails
	Unconditional bool             // do not use conditional writes
	Location      backing.Location // the configured location
	Name          string           // the configured name of the volume; may be empty

	// Mountpoint is where the volume is mounted. Without it, the Manager does not recognize the volume
	// of a disk that this one has replaced.
	Mountpoint string
	// TakeOwnership lets the mount's first claim displace another instance.
	TakeOwnership bool
	// Takeover is set if this process continues the mount of an earlier daemon.
	Takeover bool

	// Clock learns the store's time from each heartbeat. It may be nil.
	Clock *clock.Clock

	// Step runs a durable step on the disk, and may use the space reserve. Point runs any other
	// operation between its crash points.
	Step, Point backing.StepFunc
	Log         *slog.Logger
}

// Manager holds the identity and the ownership state of one mount. All methods may be called
// concurrently.
type Manager struct {
	opt    Options
	name   string // see Name
	shares bool   // see SharesByDefault

	clone      atomic.Bool // state.cloneOf is set
	heartbeats *heartbeats

	// checking has capacity 1. It serializes checks and changes of state, and guards the fields
	// of this group.
	checking     chan struct{}
	claimed      bool              // this mount has owned the volume at some time
	refused      bool              // see saveRefused
	missingSince time.Time         // when the owner object was first found missing; zero if it exists
	objectCount  string            // see countObjects; empty before the first listing
	location     *backing.Location // recorded by the next claim; nil keeps the recorded location

	mu      sync.RWMutex // guards the fields below
	state   state
	verdict error // see Err
}

// Open reads the volume's identity, or generates it at the first mount, and chooses the mount's
// epoch.
func Open(opt Options) (*Manager, error) {
	m := withoutIdentity(opt)
	if err := m.loadIdentity(); err != nil {
		return nil, err
	}
	if err := m.loadEpoch(); err != nil {
		return nil, err
	}
	return m, nil
}

// withoutIdentity returns a Manager that has read nothing from the disk.
func withoutIdentity(opt Options) *Manager {
	m := &Manager{
		opt:      opt,
		checking: make(chan struct{}, 1),
		verdict:  errors.New("ownership has not been checked with the store yet"),
	}
	if opt.Clock == nil {
		opt.Clock = clock.New(clock.Process())
	}
	m.heartbeats = &heartbeats{store: opt.Store, prefix: opt.Location.Prefix, key: m.HeartbeatKey, state: m.snapshot, point: opt.Point, log: opt.Log, clock: opt.Clock}
	return m
}

// Err returns the result of the last conclusive check: nil for the owner, or [ErrNotOwner] with the
// reason. Before the first conclusive check, and while a full store prevents the claim, it returns
// another error.
func (m *Manager) Err() error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.verdict
}

// MayDelete reports whether the last conclusive check has passed [Manager.CheckDeletion].
func (m *Manager) MayDelete() bool {
	err := m.Err()
	return err == nil || isClaimPending(err)
}

// MayOwn reports whether the store may name this mount as the owner, which includes a claim that was
// interrupted before its result was known.
func (m *Manager) MayOwn() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	hasBegunClaim := m.state.saved.Nonce == m.state.Nonce
	return m.verdict == nil || (hasBegunClaim && !errors.Is(m.verdict, ErrNotOwner))
}

// Ping acquires and releases the lock of the in-memory state, for the liveness probe.
func (m *Manager) Ping() { linux.PingLocks(m.mu.RLocker()) }

// acquire takes m.checking. The caller must call release.
func (m *Manager) acquire(ctx context.Context) (release func(), err error) {
	select {
	case m.checking <- struct{}{}:
		return func() { <-m.checking }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
