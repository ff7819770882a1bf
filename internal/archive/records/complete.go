package records

import (
	"slices"

	"github.com/tierfs/tierfs/internal/archive/catalog"
)

// Complete reports false if the output may lack records that were asked for, or has records that
// could not be decoded.
func (r *Report) Complete() bool {
	incomplete := func(p Partition) bool {
		return p.Err != nil || p.Undecoded.Records > 0 || slices.ContainsFunc(p.Findings, mayHideRecords)
	}
	return !slices.ContainsFunc(r.Findings, mayHideRecords) && !slices.ContainsFunc(r.Partitions, incomplete)
}

func mayHideRecords(f catalog.Finding) bool {
	// An unusable manifest or tail index may hide any offsets.
	anyOffsets := f.Kind.Severity() != catalog.Notice && f.To == catalog.Unbounded
	return anyOffsets || f.Kind == catalog.RemoteStorage
}
