//go:build nightly

package bucket

import (
	"strings"
	"testing"
)

// A document that compresses as well as an inflated object is stored so that it can be read.
func TestEncodeLongRuns(t *testing.T) {
	large := format
	large.MaxStored, large.MaxPlain = 256<<20, 1<<30
	b, err := large.Encode(1, strings.Repeat("a", anyRatioBelow))
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := large.decompress(b); err != nil || len(plain) <= anyRatioBelow {
		t.Errorf("%d bytes: %v", len(plain), err)
	}
}
