package estimate

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
)

func TestCompressionIsWeightedByBytes(t *testing.T) {
	const size = 64 << 10
	noise := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	dir := kafkaDir(t, "c", 3, "mixed-0", "noise-0", "off-0")
	for name, segments := range map[string][][]byte{
		"mixed-0": {noise, make([]byte, 3*size)}, "noise-0": {noise, noise}, "off-0": {make([]byte, size), make([]byte, size)},
	} {
		for i, content := range segments {
			write(t, filepath.Join(dir, name, segment.FormatBaseOffset(uint64(i*10))+".log"), content)
		}
	}
	o := options()
	o.Compression = func(topic string) bucket.Mode {
		return map[string]bucket.Mode{"mixed": bucket.CompressAuto, "noise": bucket.CompressAuto}[topic]
	}
	r := run(t, o, dir)
	mixed, random, off := r.Topics[0].Compression, r.Topics[1].Compression, r.Topics[2].Compression
	if mixed.CompressedBytes < size || mixed.CompressedBytes > size+1024 || mixed.Samples != 2 {
		t.Errorf("a quarter is incompressible: %+v", mixed)
	}
	if random.CompressedBytes != random.UncompressedBytes || off.CompressedBytes > 1024 {
		t.Errorf("random bytes: %+v; zeros: %+v", random, off)
	}
	if want := mixed.CompressedBytes + random.CompressedBytes + off.UncompressedBytes; r.Store.Bytes != want {
		t.Errorf("%d bytes in the store, want %d", r.Store.Bytes, want)
	}
	if c, _ := CostOf(r, config.Default()); c.AfterCompressed >= c.After || c.After >= c.AfterUncompressed {
		t.Errorf("the cost does not follow the sizes: %+v", c)
	}
}

func TestSamplingIsBounded(t *testing.T) {
	var partitions []string
	for i := range maxSamples + 2 {
		partitions = append(partitions, fmt.Sprintf("t%d-0", i))
	}
	r := run(t, options(), kafkaDir(t, "c", 3, partitions...))
	warned := slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, "not estimated for 2 topics") })
	if r.Store.Compression.Samples != maxSamples || !warned {
		t.Errorf("%d samples, and the warnings %q", r.Store.Compression.Samples, r.Warnings)
	}
}
