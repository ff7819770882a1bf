//go:build nightly && !race

package fs

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

// A listing that takes many requests gives each name once, also after a seek and while
// names are removed.
func TestLargeDirectory(t *testing.T) {
	const files = 5000
	want := make([]string, files)
	m := mountTest(t, func(c *mountConfig) {
		c.prepare = func(src string) {
			check(t, os.Mkdir(src+"/d", 0o755))
			for i := range want {
				want[i] = fmt.Sprintf("file-%020d", i)
				check(t, os.WriteFile(src+"/d/"+want[i], nil, 0o644))
			}
		}
	})
	t.Run("names", func(t *testing.T) {
		if got := listNames(t, m.path("d")); !slices.Equal(got, want) {
			t.Errorf("got %d names, want %d", len(got), len(want))
		}
	})
	t.Run("with attributes", func(t *testing.T) {
		if got := m.sh("ls -l d | grep -c file-"); got != fmt.Sprint(files) {
			t.Errorf("ls -l: %s files", got)
		}
	})
	t.Run("seekdir", func(t *testing.T) { seekEverywhere(t, m.path("d"), files) })
	t.Run("removed while it is read", func(t *testing.T) {
		d, err := os.Open(m.path("d"))
		check(t, err)
		defer d.Close()
		removed := 0
		for {
			names, _ := d.Readdirnames(500)
			if len(names) == 0 {
				break
			}
			for _, name := range names {
				check(t, os.Remove(m.path("d", name)))
				removed++
			}
		}
		if removed != files {
			t.Errorf("removed %d of %d", removed, files)
		}
	})
}
