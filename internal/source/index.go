package source

import (
	"fmt"

	"github.com/tierfs/tierfs/segment"
)

// IndexVerifier holds a segment's index against the batches as a walk over the segment meets them: an
// index that points anywhere else would make good bytes look bad later.
type IndexVerifier struct {
	starts []int64 // positions still to be met
	err    error   // it is no index
}

// NewIndexVerifier takes the content of an index of a segment of size bytes. One without an entry fits every segment.
func NewIndexVerifier(index []byte, size int64, format segment.Format) *IndexVerifier {
	p := &IndexVerifier{}
	if len(index) > 0 && format != segment.Generic {
		p.starts, p.err = segment.Boundaries(index, size, format)
	}
	return p
}

// Visit takes the next batch of the segment. It never fails.
func (p *IndexVerifier) Visit(b segment.Batch) error {
	if len(p.starts) > 0 && p.starts[0] == b.Position {
		p.starts = p.starts[1:]
	}
	return nil
}

// Err says, after the last batch, why the index is not the segment's; nil: it is.
func (p *IndexVerifier) Err() error {
	if p.err == nil && len(p.starts) > 0 {
		return fmt.Errorf("no batch starts at %d", p.starts[0])
	}
	return p.err
}
