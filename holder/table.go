package holder

import "github.com/tierfs/tierfs/internal/format/session"

// These types make up the session table, which outlives a daemon along with the descriptors.
type (
	// A Table is the session table. It contains the inodes and open files that the next daemon must
	// know, in shared memory that the supervisor keeps.
	Table = session.Table
	// An Inode is one inode that the kernel knows.
	Inode = session.Inode
	// An InodeSlot is the position of an inode in a Table.
	InodeSlot = session.InodeSlot
	// An Open is an open file or directory.
	Open = session.Open
	// A HandleSlot is the position of an open file in a Table.
	HandleSlot = session.HandleSlot
	// An Exchange records the inodes that two names referred to before they were exchanged.
	Exchange = session.Exchange
	// A Start describes a broker startup: one of the broker's processes, and the time until which
	// its reads must not fail.
	Start = session.Startup
)

var (
	// ErrTableVersion means that the table has a version that this binary does not know.
	ErrTableVersion = session.ErrVersion
	// ErrTableDamaged means that the table is in a state that no daemon can leave behind,
	// regardless of when it was killed.
	ErrTableDamaged = session.ErrDamaged
	// ErrTableFull means that the table has no free slot, or that there is no memory for another
	// slot.
	ErrTableFull = session.ErrFull
)

// NewTable returns an empty table.
func NewTable() (*Table, error) { return session.NewTable() }

// OpenTable maps and validates the table of a daemon that has exited. The caller keeps ownership of
// the descriptor.
func OpenTable(fd int) (*Table, error) { return session.OpenTable(fd) }

// InitOf reads the kernel's INIT request and its reply from the table of a daemon that may still be
// running.
func InitOf(fd int) (request, reply []byte, err error) { return session.InitOf(fd) }
