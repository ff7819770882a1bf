package disk

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/linux"
)

// swaps synchronizes swaps with lookups and listings. A swap is a rename of a backing file from
// N.log to N.remote or back, of which the kernel knows nothing.
//
// A lookup tries one name after the other, and must not miss a file that is swapped in between. It
// takes no lock, and retries if a swap has begun. A listing takes a lock (see [Disk.WithoutSwaps]),
// because it must not see a file under both names or under neither.
type swaps struct {
	begun atomic.Int64 // number of swaps, incremented before the system call

	// listing is a striped lock over all directories. A listing holds its directory's stripe in
	// shared mode, and a swap holds it exclusively.
	listing [64]sync.RWMutex
	seed    maphash.Seed
}

func (s *swaps) lock(dir linux.Handle) *sync.RWMutex {
	return &s.listing[maphash.String(s.seed, dir.Bytes)%uint64(len(s.listing))]
}

// Swap runs rename, which swaps a name in the directory. The caller holds the file's lock, so that
// only one swap of the file runs at a time.
func (d *Disk) Swap(dir linux.Handle, rename func() error) error {
	mu := d.swaps.lock(dir)
	mu.Lock()
	defer mu.Unlock()
	d.swaps.begun.Add(1)
	return rename()
}

// SwapsBegun returns the number of swaps that have begun. A lookup compares it before and after.
func (d *Disk) SwapsBegun() int64 { return d.swaps.begun.Load() }

// WithoutSwapsAt calls read, which lists the directory that is open as dir. No backing file in that
// directory is renamed between N.log and N.remote during the call, so read sees each segment
// exactly once.
//
// read must open the directory itself, because on btrfs a descriptor does not list names that were
// created after it was opened. read must be quick, because evictions wait for it.
func (d *Disk) WithoutSwapsAt(dir int, read func() error) error {
	h, err := linux.HandleAt(dir, "")
	if err != nil {
		return err
	}
	return d.WithoutSwaps(h, read)
}

// WithoutSwaps is WithoutSwapsAt for a directory whose handle is known.
func (d *Disk) WithoutSwaps(dir linux.Handle, read func() error) error {
	mu := d.swaps.lock(dir)
	mu.RLock()
	defer mu.RUnlock()
	return read()
}
