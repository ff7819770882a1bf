//go:build system

package fs

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics"
)

// listAlone returns the sorted names of a directory, read when no other handle is open, and how
// many requests for names that took.
func (m *testMount) listAlone(dir string) (names []string, requests int) {
	m.t.Helper()
	m.waitReleased()
	before := m.count(metrics.OpReadDir) + m.count(metrics.OpReadDirPlus)
	entries, err := os.ReadDir(m.path(dir))
	check(m.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, m.count(metrics.OpReadDir) + m.count(metrics.OpReadDirPlus) - before
}

// The kernel lists a directory by itself until a name in it changes.
func TestCachedListings(t *testing.T) {
	m := mountTest(t)
	for _, step := range []struct{ change, want string }{
		{"mkdir d e; touch d/a e/b", "[a]"}, {"mv e/b d", "[a b]"}, {"ln d/a d/c", "[a b c]"}, {"rm d/a", "[b c]"}, {"mv d/b e", "[c]"},
	} {
		m.sh(step.change)
		// The kernel may drop cached pages at any time, and the release of the last handle may
		// still be in flight.
		wait.Eventually(t, "a listing without requests after "+step.change, func() bool {
			names, requests := m.listAlone("d")
			if fmt.Sprint(names) != step.want {
				t.Fatalf("after %q: %v", step.change, names)
			}
			return requests == 0
		})
	}
}

// A name that changes without the kernel's knowledge, as in a failed request, is in the next listing
// that uses the cache, also if a handle that does not use the cache was opened in between.
func TestStaleListingIsDropped(t *testing.T) {
	m := mountTest(t)
	m.sh("mkdir d; touch d/a")
	wait.Eventually(t, "a cached listing", func() bool {
		_, requests := m.listAlone("d")
		return requests == 0
	})
	m.waitReleased()
	first, err := os.Open(m.path("d"))
	check(t, err)
	cached := stat(t, m.backing("d")).Ctim
	check(t, os.WriteFile(m.backing("d", "b"), nil, 0o644))
	wait.Eventually(t, "a new ctime", func() bool { // it has the resolution of the kernel's tick
		check(t, os.Chmod(m.backing("d"), 0o755))
		return stat(t, m.backing("d")).Ctim != cached
	})
	if entries, err := os.ReadDir(m.path("d")); len(entries) != 2 {
		t.Errorf("the second handle lists %v, %v", entries, err)
	}
	check(t, first.Close())
	if names, _ := m.listAlone("d"); fmt.Sprint(names) != "[a b]" {
		t.Errorf("the next sole handle lists %v", names)
	}
}

// A partition that is seeded in the backing directory appears in the next listing of the root.
func TestRootIsNotCached(t *testing.T) {
	m := mountTest(t)
	m.listAlone(".")
	check(t, os.Mkdir(m.backing("seeded-0"), 0o755))
	if names, _ := m.listAlone("."); !slices.Contains(names, "seeded-0") {
		t.Errorf("names: %v", names)
	}
}

// A handle that began to list before a change does not put its old names into the cache that a
// later one has begun to fill.
func TestOldListingIsNotCached(t *testing.T) {
	m := mountTest(t)
	m.sh("mkdir d; cd d; seq 1000 | xargs touch")
	begin := func() *os.File {
		d, err := os.Open(m.path("d"))
		check(t, err)
		t.Cleanup(func() { _ = d.Close() })
		_, err = d.Readdirnames(1)
		check(t, err)
		return d
	}
	finish := func(d *os.File) []string {
		names, err := d.Readdirnames(0)
		check(t, err)
		check(t, d.Close())
		return names
	}
	old := begin()
	all := finish(begin())
	last := all[len(all)-1]
	check(t, os.Remove(m.path("d", last)))
	later := begin()
	finish(old)
	check(t, later.Close())
	if names, _ := m.listAlone("d"); len(names) != 999 || slices.Contains(names, last) {
		t.Errorf("%d names after one of 1000 was removed", len(names))
	}
}
