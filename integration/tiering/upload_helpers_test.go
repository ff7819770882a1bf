//go:build system

package tiering

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// uploadWindow is the number of segments that a partition uploads in parallel.
const uploadWindow = 8

// countUploaded returns, for each partition of a topic, the number of consecutive segments from the
// first that have a marker. Nothing may be evicted or deleted concurrently.
func countUploaded(f *fixture.Node, topic string) map[string]int {
	f.T.Helper()
	hasMarker, all := map[string]bool{}, map[string][]string{}
	f.Walk(f.BackingPath(), func(path string, e fs.DirEntry) {
		dir, name := filepath.Split(path)
		base, kind, _ := strings.Cut(name, ".")
		if !strings.HasPrefix(path, topic+"-") || len(base) != 20 {
			return
		}
		switch kind {
		case "log":
			all[dir] = append(all[dir], base)
		case "remote", "uploaded":
			all[dir] = append(all[dir], base)
			hasMarker[dir+base] = true
		}
	})
	stored := map[string]int{}
	for dir, bases := range all {
		slices.Sort(bases)
		for _, base := range slices.Compact(bases) {
			if !hasMarker[dir+base] {
				break
			}
			stored[dir]++
		}
	}
	return stored
}

// sealedOf counts the sealed segments of each partition of a topic.
func sealedOf(f *fixture.Node, topic string) map[string]int {
	f.T.Helper()
	n := map[string]int{}
	for path := range fixture.Sealed(f.Segments()) {
		if dir, _ := filepath.Split(path); strings.HasPrefix(dir, topic+"-") {
			n[dir]++
		}
	}
	return n
}

// reaches reports whether every partition's count is at least the wanted one.
func reaches(have, want map[string]int) bool {
	for dir, n := range want {
		if have[dir] < n {
			return false
		}
	}
	return len(want) > 0
}

// uploadKey matches an object's key. The part before the suffix identifies the upload.
var uploadKey = regexp.MustCompile(`^(.*/([^/]+)/[0-9a-f]+/(\d{20})-[0-9a-f]+)(\.[a-z]+)$`)

// awaitExactStore waits until the store contains exactly the uploads that the markers refer to, and
// no intent or tombstone remains. `tierfs check` must then find nothing missing.
func awaitExactStore(f *fixture.Node) {
	f.T.Helper()
	f.Eventually("the store contains exactly what is live", func() (bool, error) { return exactly(f.Store, f.BackingPath()) })
	f.T.Logf("check: %s", strings.TrimSpace(f.Tierfs("check", f.BackingDir)))
}

// exactly reports whether the store has exactly one upload for each marker in a backing directory,
// and no intent or tombstone remains.
func exactly(store rig.Store, prefix string) (bool, error) {
	records, waiting := 0, 0
	err := filepath.WalkDir(prefix, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil || e.IsDir() {
			return err
		}
		within, err := filepath.Rel(prefix, path)
		switch {
		case err != nil:
			return err
		case strings.HasPrefix(within, ".tierfs/intents/"), strings.HasPrefix(within, ".tierfs/tombstones/"):
			waiting++
		case strings.HasSuffix(path, ".uploaded"), strings.HasSuffix(path, ".remote"):
			records++
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	objects, err := store.Objects("/", "")
	uploads, logs := map[string]bool{}, 0
	for key := range objects {
		if m := uploadKey.FindStringSubmatch(key); m != nil {
			uploads[m[1]] = true
			if m[4] == ".log" {
				logs++
			}
		}
	}
	return waiting == 0 && len(uploads) == records && logs == records, err
}

// inOrder checks that each partition's segments were uploaded oldest first, apart from the order
// within a window.
func inOrder(t *testing.T, p *proxy.Proxy, topic string) {
	t.Helper()
	uploaded := map[string][]string{}
	for _, r := range p.Requests() {
		m := uploadKey.FindStringSubmatch(r.Path)
		// 412 means that the object already existed, because the first response was lost.
		stored := r.Method == "PUT" && (r.Status == 200 || r.Status == 412)
		if m == nil || !stored || m[4] != ".log" || !strings.HasPrefix(m[2], topic+"-") {
			continue
		}
		partition, base := m[2], m[3]
		i, repeated := slices.BinarySearch(uploaded[partition], base)
		if repeated {
			continue
		}
		if later := uploaded[partition][i:]; len(later) >= uploadWindow {
			t.Errorf("%s: segment %s was put after %v", partition, base, later)
		}
		uploaded[partition] = slices.Insert(uploaded[partition], i, base)
	}
	if len(uploaded) == 0 {
		t.Errorf("no segment of %s was put", topic)
	}
}
