package seed

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/reader"
)

// Table is the part of the volume's segment table that a Seeder uses.
type Table interface {
	// WaitForScan waits until the table has all partitions.
	WaitForScan(ctx context.Context) error
	// Broker returns nil while the layout is unknown, and DetectLayout tries to detect it.
	Broker() *layout.Broker
	DetectLayout() error
	// IsWritable reports whether the broker has an inode open for writing.
	IsWritable(file linux.Handle) bool
	// AddDirectory reads a directory into the table, under the path that it will have in the root.
	AddDirectory(ctx context.Context, d disk.Dir, path string) error
	// AttachedDirs returns the directories in the root that were built for attach plans, and that
	// have segments. It leaves Opened unset. The Seeder holds the Tracker's lock during the call.
	AttachedDirs() map[Entry]AttachedDir
}

// An Entry is a directory in the volume's root.
type Entry struct {
	Name   string
	Handle linux.Handle
}

// SeederOptions connect a Seeder to its volume.
type SeederOptions struct {
	Table     Table
	Tracker   *Tracker
	Disk      *disk.Disk
	Registry  *backing.Registry
	Owner     *ownership.Manager
	Member    *membership.Member
	Deletions *deletion.Queue
	Reader    *reader.Reader
	HasCache  bool   // set if the Reader has a chunk cache
	Prefix    string // the prefix of the volume's keys
	Log       *slog.Logger

	IndexMemory int64 // bytes for the index files that are being built
}

// A Seeder adds partitions whose segments are already in the store to an open volume. Its methods
// may be called in parallel.
type Seeder struct {
	opt    SeederOptions
	syncs  groupSync
	seeded atomic.Int64 // see SeededBytes

	// Indexes is the budget of SeederOptions.IndexMemory.
	Indexes *IndexBudget
}

// NewSeeder returns the Seeder of a volume.
func NewSeeder(opt SeederOptions) *Seeder {
	return &Seeder{opt: opt, syncs: groupSync{fd: opt.Disk.State}, Indexes: NewIndexBudget(opt.IndexMemory)}
}

// SeededBytes returns the size of the other replicas' segments that this process has seeded.
func (s *Seeder) SeededBytes() int64 { return s.seeded.Load() }

var errNoBroker = errors.New("no broker is running on this mount: start the broker first, because at startup it would treat seeded partitions as strays")

// Check returns nil if partitions can be seeded into the volume now, and otherwise an error that
// says why not.
func (s *Seeder) Check(ctx context.Context) error {
	switch err := s.checkSeedable(ctx); {
	case err != nil:
		return err
	case s.opt.Member.GroupName() == "":
		return errors.New("this volume does not share objects; set store.share and mount again, both here and on the brokers that have the partitions")
	case !s.brokerRuns():
		return errNoBroker
	}
	return nil
}

// checkSeedable fails unless this mount owns the volume, and the volume is Kafka's.
func (s *Seeder) checkSeedable(ctx context.Context) error {
	if err := s.opt.Table.WaitForScan(ctx); err != nil {
		return err
	}
	if err := s.opt.Owner.Check(ctx); err != nil {
		return err
	}
	if s.opt.Table.Broker() == nil { // the volume has no partition yet
		if err := s.opt.Table.DetectLayout(); err != nil {
			return err
		}
	}
	if broker := s.opt.Table.Broker(); broker == nil || broker.Kind() != layout.Kafka {
		return errors.New("replicas can be seeded only for Kafka")
	}
	return nil
}

// brokerRuns reports whether a broker has its lock file open for writing.
func (s *Seeder) brokerRuns() bool {
	h, err := linux.HandleAt(s.opt.Disk.Root, BrokerLock)
	if err != nil {
		return false
	}
	return s.opt.Table.IsWritable(h)
}

// Seed builds a partition directory from objects in the store, as the request's [Mode] says. It
// fails with [ErrInvalidRequest] before it changes anything, and with [ErrExists] if a directory is
// in the way. After an error, nothing of the partition remains.
func (s *Seeder) Seed(ctx context.Context, r Request) error {
	if err := r.validate(); err != nil {
		return err
	}

	run := newSeeding(s, r)
	switch r.Mode {
	case ModeReplica, ModeAttach:
		return run.add(ctx)
	case ModePrepare:
		return run.prepare(ctx)
	case ModeRestore:
		return run.restore(ctx)
	default:
		return r.invalid("is unknown")
	}
}
