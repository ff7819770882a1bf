package remote

import (
	"context"
	"io"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// A Sampler predicts the size of compressed objects without a store. It uses one CPU core.
type Sampler struct{ compressor *codec.Compressor }

// NewSampler returns a Sampler.
func NewSampler() Sampler { return Sampler{codec.NewCompressor(1)} }

// Ratio returns the bytes that mode would store per byte of a segment. It reads the same few frames
// as an upload with CompressAuto, and fails with ErrChanged if the segment has been truncated.
func (s Sampler) Ratio(ctx context.Context, mode bucket.Mode, segment io.ReaderAt, size int64) (float64, error) {
	if mode == bucket.CompressOff {
		return 1, nil
	}
	ratio, err := s.compressor.Sample(ctx, segment, size)
	if mode == bucket.CompressAuto && ratio > bucket.WorthwhileRatio {
		return 1, nil
	}
	return ratio, err
}
