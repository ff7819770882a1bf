package groups

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// snapshot returns the content and the identity of the file.
func snapshot(t *testing.T, dir string) ([]byte, os.FileInfo) {
	content, err := os.ReadFile(filepath.Join(dir, OffsetsFile))
	must(t, err)
	info, err := os.Stat(filepath.Join(dir, OffsetsFile))
	must(t, err)
	return content, info
}

// An offset changes one sector of the same file, so a power failure cannot tear it.
func TestCommitChangesOneSector(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	name, offsets := Name{Group: "g"}, Offsets{}
	for number := range 100 {
		offsets[Partition{"id", int32(number)}] = Offset{Metadata: strings.Repeat("a", 4*number)}
	}
	must(t, s.Commit(name, offsets))

	for p, o := range offsets {
		before, oldFile := snapshot(t, dir)
		must(t, s.Commit(name, Offsets{p: {Offset: 1e12, LeaderEpoch: 100, Metadata: strings.ToUpper(o.Metadata)}}))
		after, newFile := snapshot(t, dir)
		if !os.SameFile(oldFile, newFile) || len(after) != len(before) {
			t.Fatalf("the commit of %v has replaced the file", p)
		}

		changed := 0
		for sector := range slices.Chunk(before, sectorSize) {
			if !bytes.HasPrefix(after, sector) {
				changed++
			}
			after = after[len(sector):]
		}
		if changed != 1 {
			t.Fatalf("the commit of %v has changed %d sectors", p, changed)
		}
	}
}

// After any commits and deletions, the file and the quota agree with a model.
func TestFileFollowsChanges(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s, want := open(t, t.TempDir()), groups{}
		for range 12 {
			name := Name{Group: rapid.SampledFrom([]string{"a", `"b`}).Draw(r, "group")}
			p := Partition{"id", rapid.Int32Range(0, 1).Draw(r, "partition")}
			length := rapid.SampledFrom([]int{0, 1, 3, 70, 600}).Draw(r, "metadata")
			o := Offset{Offset: rapid.Int64Min(0).Draw(r, "offset"), Metadata: strings.Repeat("<", length)}

			if rapid.IntRange(0, 9).Draw(r, "action") == 9 {
				must(t, s.Delete(name))
				delete(want, name)
			} else {
				must(t, s.Commit(name, Offsets{p: o}))
				want[name] = maps.Collect(maps.All(want[name]))
				want[name][p] = o
			}

			got, err := s.file.read()
			if err != nil || !maps.EqualFunc(got, want, maps.Equal) {
				r.Fatalf("got %v, %v, want %v", got, err, want)
			}
		}

		free := int64(maxSize)
		for name, offsets := range want {
			free -= sizeOf(name, offsets)
		}
		if !s.quota.Allows("", free) || s.quota.Allows("", free+1) {
			r.Fatalf("the quota is %+v, but %d bytes are free", s.quota, free)
		}
	})
}

func TestCommitAfterAnEdit(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	name := Name{Group: "g"}
	must(t, s.Commit(name, Offsets{{}: {Offset: 1}}))
	content, _ := snapshot(t, dir)
	must(t, os.WriteFile(filepath.Join(dir, OffsetsFile), fmt.Appendf(nil, "\n\n%s", content), 0o600))

	must(t, s.Commit(name, Offsets{{}: {Offset: 2}}))
	if got, err := s.file.read(); got[name][Partition{}].Offset != 2 {
		t.Errorf("got %v, %v", got, err)
	}
}
