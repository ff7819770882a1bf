package wire

import "testing"

// A response that is alone gets all that it wants, and clients that never read theirs leave memory for
// many others.
func TestShares(t *testing.T) {
	const least, most = 256 << 10, 16 << 20
	responses := newBudget(80 << 20)

	var sizes []int64
	for responses.total-responses.used.Load() >= least*encodedFactor {
		call := &Call{response: reservation{of: responses}}
		size, err := call.Reserve(t.Context(), least, most)
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, size)
	}

	if sizes[0] != most || sizes[1] != 3<<20 || len(sizes) < 25 {
		t.Errorf("the %d responses have the sizes %v", len(sizes), sizes)
	}
}
