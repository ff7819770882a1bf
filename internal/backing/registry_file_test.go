package backing

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
)

func TestRegistryFile(t *testing.T) {
	const incarnation = "0123456789abcdef0123456789abcdef"
	const fields = `{"prefix":"p/v/a-0/` + incarnation + `","path":"a-0","layout":"kafka","shared":"p/_shared/g/a-0","shift":3`
	want := bucket.Registration{Prefix: "p/v/a-0/" + incarnation, Path: "a-0", Layout: "kafka", Shared: "p/_shared/g/a-0", Shift: 3}
	parse := func(content []byte) (bucket.Registration, error) {
		var entry registryFile
		if err := json.Unmarshal(content, &entry); err != nil {
			return bucket.Registration{}, err
		}
		return entry.Registration, entry.check(incarnation)
	}

	stored := []byte(fields + `,"crc32":"94e502f2"}`)
	for _, content := range [][]byte{stored, []byte(fields + "}")} {
		if got, err := parse(content); got != want || err != nil {
			t.Errorf("%s gives %+v, %v", content, got, err)
		}
	}

	for bit := range 8 * len(stored) {
		flipped := slices.Clone(stored)
		flipped[bit/8] ^= 1 << (bit % 8)
		if got, err := parse(flipped); got != want && err == nil {
			t.Errorf("%s is accepted", flipped)
		}
	}
}

// JSON cannot carry a directory's name that is not UTF-8.
func TestRegistryFileWithInvalidName(t *testing.T) {
	content, err := json.Marshal(newRegistryFile(bucket.Registration{Prefix: "p/i", Path: "m\xfc\xffller\xe2\x82"}))
	var entry registryFile
	if err := errors.Join(err, json.Unmarshal(content, &entry), entry.check("i")); err != nil {
		t.Errorf("%s: %v", content, err)
	}
}
