package estimate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// These limits bound the time for sampling. A sample reads and compresses at most 2 MiB of a segment.
const (
	maxSamples      = 128
	samplesPerTopic = 4
)

// Compression compares the size in the store without and with compression.
type Compression struct {
	UncompressedBytes int64 `json:"uncompressed_bytes"`
	// CompressedBytes assumes the mode auto for a topic whose compression is off. A topic without
	// samples counts as uncompressed.
	CompressedBytes int64 `json:"compressed_bytes"`
	Samples         int   `json:"sampled_segments"`
}

// upload is a segment that would be uploaded.
type upload struct {
	p *partition
	*logSegment
}

// addCompression samples the largest topics, and adds the bytes of all topics to the store. It fails
// only if ctx ends.
func (t *totals) addCompression(ctx context.Context, o Options) error {
	names := slices.SortedFunc(maps.Keys(t.uploads), func(a, b string) int {
		return cmp.Or(
			cmp.Compare(t.topics[b].Compression.UncompressedBytes, t.topics[a].Compression.UncompressedBytes),
			cmp.Compare(a, b),
		)
	})
	sampler := remote.NewSampler()
	each := min(max(maxSamples/max(len(names), 1), 1), samplesPerTopic)
	var unsampled []string
	var firstErr error
	for i, name := range names {
		c := &t.topics[name].Compression
		mode := bucket.CompressOff
		if o.Compression != nil {
			mode = o.Compression(name)
		}
		c.CompressedBytes = c.UncompressedBytes
		if i < maxSamples {
			err := c.sample(ctx, sampler, cmp.Or(mode, bucket.CompressAuto), t.uploads[name], each)
			firstErr = cmp.Or(firstErr, err)
		}
		if c.Samples == 0 {
			unsampled = append(unsampled, name)
		}
		stored := t.Store.add(*c, mode)
		ratio := float64(stored) / float64(max(c.UncompressedBytes, 1))
		t.history[name] *= ratio
		t.rolled[name] *= ratio
	}
	for _, bytes := range t.history {
		t.Store.HistoryBytes += int64(bytes)
	}
	if len(unsampled) > 0 {
		why := fmt.Sprintf("only the %d largest topics are sampled", maxSamples)
		if firstErr != nil {
			why = firstErr.Error()
		}
		t.Warnings = append(t.Warnings, fmt.Sprintf("compression is not estimated for %s, such as %q: %s",
			english.Plural(len(unsampled), "topic", ""), unsampled[0], why))
	}
	return ctx.Err()
}

// add adds a topic with its configured mode, and returns its size in the store.
func (s *Store) add(c Compression, mode bucket.Mode) int64 {
	s.Compression.UncompressedBytes += c.UncompressedBytes
	s.Compression.CompressedBytes += c.CompressedBytes
	s.Compression.Samples += c.Samples
	stored := c.CompressedBytes
	if mode == bucket.CompressOff {
		stored = c.UncompressedBytes
	}
	s.Bytes += stored
	return stored
}

// sample corrects CompressedBytes by the samples of up to count segments. It divides the topic's
// bytes into count equal parts and takes the segment in the middle of each, so that large segments
// weigh more. The error says why no segment could be sampled.
func (c *Compression) sample(ctx context.Context, sampler remote.Sampler, mode bucket.Mode, uploads []upload, count int) error {
	var total, end int64
	for _, u := range uploads {
		total += u.size
	}
	var sum float64
	var part, weights int
	var failed error
	for _, u := range uploads {
		first := part
		for end += u.size; part < count && total*int64(2*part+1)/int64(2*count) < end; {
			part++
		}
		if part == first {
			continue
		}
		ratio, err := u.ratio(ctx, sampler, mode)
		if err != nil {
			failed = err
			continue
		}
		c.Samples++
		sum += ratio * float64(part-first)
		weights += part - first
	}
	if weights == 0 {
		return failed
	}
	c.CompressedBytes -= int64(float64(total) * (1 - sum/float64(weights)))
	return nil
}

func (u upload) ratio(ctx context.Context, sampler remote.Sampler, mode bucket.Mode) (float64, error) {
	path := u.p.file(*u.logSegment, bucket.LogSuffix)
	f, err := open(path, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	ratio, err := sampler.Ratio(ctx, mode, f, u.size)
	if errors.Is(err, remote.ErrChanged) {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return ratio, err
}
