//go:build ci

package accident

import "testing"

func TestSliceOfTheEnumeration(t *testing.T) {
	inSlice, _ := slice(t)
	simulate(t, forAnyUser(inSlice), *twice)
}
