package remote

import (
	"cmp"

	"github.com/tierfs/tierfs/internal/objstore"
)

// TryCopies calls read for one copy of a segment after the other, until it succeeds or fails with
// an error that is no fault of that copy; see [objstore.IsObjectFault]. After each fault, next
// selects the copy for the following call, or returns false if there is none. The result is that of
// the last call of read.
func TryCopies(read func() error, next func(fault error) bool) error {
	for {
		err := read()
		if !objstore.IsObjectFault(err) || !next(err) {
			return err
		}
	}
}

// TryEach is [TryCopies] for a list. It passes each faulty copy to skipped, which may be nil.
// If all copies are faulty, it returns the first fault.
func TryEach[C any](copies []C, read func(C) error, skipped func(C, error)) error {
	if len(copies) == 0 {
		return objstore.ErrNotFound
	}
	var first error
	err := TryCopies(func() error { return read(copies[0]) }, func(fault error) bool {
		first = cmp.Or(first, fault)
		if skipped != nil {
			skipped(copies[0], fault)
		}
		copies = copies[1:]
		return len(copies) > 0
	})
	if len(copies) == 0 {
		return first
	}
	return err
}
