package tail

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/klauspost/compress/flate"

	"github.com/tierfs/tierfs/internal/bucket"
)

// ReadNames is like [Location.ReadIndex], but returns only the partition names of the index's entries.
// It decompresses only the first columns.
func (l Location) ReadNames(ctx context.Context, s *bucket.Bucket, size int64) ([]string, error) {
	names, err := bucket.GetEnvelope(ctx, bucket.EnvelopeFormat{MaxStored: maxIndexSize, Corrupt: ErrCorrupt}, s, l.IndexKey(), size, decodeNames)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.IndexKey(), err)
	}
	return names, nil
}

func decodeNames(b []byte) (names []string, err error) {
	compressed, _, err := verifyIndex(b)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReader(flate.NewReader(bytes.NewReader(compressed)))
	var d decoder
	for col := range colNames + 1 {
		size, err := binary.ReadUvarint(in)
		if err == nil {
			d.col[col], err = io.ReadAll(io.LimitReader(in, int64(min(size, maxIndexSize))))
		}
		if err != nil || uint64(len(d.col[col])) != size {
			return nil, fmt.Errorf("%w: %w", ErrCorrupt, errColumn)
		}
	}
	for len(d.col[colNames]) > 0 {
		names = append(names, d.string(colNames))
		d.string(colNames) // the topic id
		if d.err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCorrupt, d.err)
		}
	}
	return names, nil
}
