package backing

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// IndexVerifier checks a segment's index against the batches during a scan of the segment. An index
// entry that does not point to the start of a batch would later make intact data fail its
// checksums.
type IndexVerifier struct {
	starts []int64 // indexed positions not reached yet
	err    error   // set if the index cannot be parsed
}

// NewIndexVerifier returns a verifier for the index of a segment of size bytes. An empty index
// matches every segment.
func NewIndexVerifier(index []byte, size int64, format segment.Format) *IndexVerifier {
	p := &IndexVerifier{}
	if len(index) > 0 && format != segment.Generic {
		p.starts, p.err = segment.Boundaries(index, size, format)
	}
	return p
}

// Visit processes the next batch of the segment. It always returns nil.
func (p *IndexVerifier) Visit(b segment.Batch) error {
	if len(p.starts) > 0 && p.starts[0] == b.Position {
		p.starts = p.starts[1:]
	}
	return nil
}

// Err returns the reason why the index does not match the segment, or nil. The caller calls it
// after the last batch.
func (p *IndexVerifier) Err() error {
	if p.err == nil && len(p.starts) > 0 {
		return fmt.Errorf("no batch starts at %d", p.starts[0])
	}
	return p.err
}
