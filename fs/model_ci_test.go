//go:build ci

package fs

import (
	"bytes"
	"fmt"
	"os"
	"testing"
)

// The results of random operations on a few files are those of a model in memory. The operations
// run in a child process, because it maps files.
func TestModel(t *testing.T) {
	for seed := range modelSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := mountTest(t)
			runModel(t, m, seed, false, map[string]func(){"restart": m.restart})
			for _, e := range readDir(t, m.mnt) {
				through, err := os.ReadFile(m.path(e))
				check(t, err)
				backing, err := os.ReadFile(m.backing(e))
				check(t, err)
				if !bytes.Equal(through, backing) {
					t.Errorf("%s differs from the backing file", e)
				}
			}
		})
	}
}
