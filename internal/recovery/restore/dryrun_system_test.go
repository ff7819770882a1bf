//go:build system

package restore

import (
	"errors"
	"slices"
	"testing"
)

// A dry run predicts the losses, also those that only a download reveals. The other tests compare a
// dry run with each successful restore; see mustRun.
func TestDryRunPredictsLosses(t *testing.T) {
	b, v, o, _ := group(t)
	v.Log("damaged-0").Tail(0, 4, 8, 12)
	v.Log("intact-0").Upload(0, 10)
	v.Log("gap-0").Upload(0, 10, 20, 30)
	v.PutManifests()
	_, packs := v.Backup()
	b.Corrupt(packs[1], func(data []byte) []byte { data[40] ^= 1; return data })
	if err := b.Delete(t.Context(), matching(b.Store, "gap-0", "00000000000000000010")...); err != nil {
		t.Fatal(err)
	}
	result, err := runAsPredicted(t, o)
	if !errors.Is(err, ErrIncomplete) || !slices.Equal(result.Stopped, []string{"damaged-0", "gap-0"}) {
		t.Errorf("%v: %+v", err, result)
	}
}
