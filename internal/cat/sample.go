package cat

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// maxSampledBatch is the size in bytes of the largest batch that [SampleKeys] decodes.
const maxSampledBatch = 16 << 20

// ErrUndecodable matches the error of [SampleKeys] at a batch that is malformed or too large.
var ErrUndecodable = errors.New("a batch cannot be decoded")

var errSampled = errors.New("the sample has ended")

// SampleKeys returns the keys of up to n records of a Kafka log. After an error, it returns those
// that it has read. The keys only show what kind of topic it is: they are not verified, and may
// belong to removed or aborted records.
func SampleKeys(ctx context.Context, l *catalog.Reader, n int) ([][]byte, error) {
	f, err := newInflater(maxSampledBatch)
	if err != nil {
		return nil, err
	}
	s := &keySample{inflater: f, size: n}
	err = l.ReadTail(ctx, s)
	for i := len(l.Segments) - 1; i >= 0 && err == nil; i-- {
		err = l.Read(ctx, l.Segments[i], s.readSegment)
	}
	if errors.Is(err, errSampled) {
		err = s.undecodable
	}
	return s.keys, err
}

type keySample struct {
	*inflater
	size int
	keys [][]byte
	// undecodable is kept from the log's reader, which would take it for a damaged copy.
	undecodable error
}

// giveUp ends the sample at a batch that cannot be decoded.
func (s *keySample) giveUp(reason error) error {
	if errors.As(reason, new(tooLargeError)) { // its advice is for cat
		reason = fmt.Errorf("it has more than %s", human.Size(maxSampledBatch))
	}
	s.undecodable = fmt.Errorf("%w: %w", ErrUndecodable, reason)
	return errSampled
}

// Write adds the keys of one whole batch.
func (s *keySample) Write(batch []byte) (int, error) {
	err := s.decodeKafka(batch, func(r *record) error {
		s.keys = append(s.keys, bytes.Clone(r.key))
		if len(s.keys) == s.size {
			return errSampled
		}
		return nil
	})
	if err != nil && !errors.Is(err, errSampled) {
		return 0, s.giveUp(err)
	}
	return len(batch), err
}

func (s *keySample) readSegment(r io.Reader) error {
	in := bufio.NewReader(r)
	for {
		h, err := kafka.PeekHeader(in)
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case h.Size > maxSampledBatch:
			return s.giveUp(tooLargeError{maxSampledBatch})
		}
		batch := make([]byte, h.Size)
		if _, err := io.ReadFull(in, batch); errors.Is(err, io.ErrUnexpectedEOF) {
			return kafka.ErrCorrupt
		} else if err != nil {
			return err
		}
		if _, err := s.Write(batch); err != nil {
			return err
		}
	}
}
