package groups

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func open(t *testing.T, dir string) *OffsetStore {
	s, err := OpenOffsets(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestAcknowledgedCommitsSurvive(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "state")
	s := open(t, dir)
	name, deleted := Name{User: "u", Group: "g"}, Name{Group: "g"}
	must(t, s.Commit(deleted, Offsets{{}: {Offset: 1}}))

	want := Offsets{}
	var commits sync.WaitGroup
	for number := range int32(20) {
		p, o := Partition{"id", number}, Offset{int64(number), fmt.Sprint("é\"", number), number - 1}
		want[p] = o
		commits.Go(func() {
			must(t, s.Commit(name, Offsets{p: o}))
			content, err := os.ReadFile(filepath.Join(dir, OffsetsFile))
			if err != nil || !strings.Contains(string(content), fmt.Sprintf(`"partition":%d,`, number)+`"offset":`+fmt.Sprint(number, `,"metadata"`)) {
				t.Errorf("the file lacks the acknowledged partition %d: %v", number, err)
			}
		})
	}
	commits.Wait()
	must(t, s.Delete(deleted))

	if _, err := OpenOffsets(dir); !errors.Is(err, ErrLocked) {
		t.Errorf("a second process got %v", err)
	}
	must(t, s.Close())
	s = open(t, dir)
	if got := s.Fetch(name); !maps.Equal(got, want) || len(s.Groups("")) > 0 {
		t.Errorf("got %v, and the groups %v of another user", got, s.Groups(""))
	}
}

func TestFailedCommitIsNotVisible(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	name := Name{Group: "g"}

	if err := s.Commit(name, Offsets{{}: {Metadata: strings.Repeat("x", maxSize)}}); !errors.Is(err, ErrFull) {
		t.Errorf("a commit beyond the limit got %v", err)
	}
	must(t, os.RemoveAll(dir))
	if err := s.Commit(name, Offsets{{}: {Offset: 1}}); err == nil || s.Fetch(name) != nil {
		t.Errorf("a commit without a directory got %v, and has left %v", err, s.Fetch(name))
	}
}

func TestUnreadableFileIsKept(t *testing.T) {
	for content, want := range map[string]string{`{"version":1,"gro`: "damaged", `{"version":2}`: "format version 2"} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, OffsetsFile), []byte(content), 0o600))
		_, err := OpenOffsets(dir)
		if after, _ := os.ReadFile(filepath.Join(dir, OffsetsFile)); !strings.Contains(fmt.Sprint(err), want) || string(after) != content {
			t.Errorf("got %v and the file %q, want %q", err, after, want)
		}
	}
}

func TestFileWithoutLeaderEpochs(t *testing.T) {
	dir := t.TempDir()
	const content = `{"version":1,"groups":[{"user":"","group":"g","offsets":[{"topic_id":"id","partition":0,"offset":7}]}]}`
	must(t, os.WriteFile(filepath.Join(dir, OffsetsFile), []byte(content), 0o600))

	if got := open(t, dir).Fetch(Name{Group: "g"}); got[Partition{"id", 0}] != (Offset{Offset: 7, LeaderEpoch: -1}) {
		t.Errorf("got %+v", got)
	}
}

// A commit encodes only its own group. Encoding the others would allocate for each of them.
func TestCommitDoesNotEncodeOtherGroups(t *testing.T) {
	const others = 1000
	dir := t.TempDir()
	s := open(t, dir)
	var changes []*change
	for i := range others {
		changes = append(changes, &change{name: Name{Group: fmt.Sprint(i)}, offsets: Offsets{{}: {Offset: 1}}})
	}
	must(t, s.submit(changes...))

	name, offset := Name{Group: "0"}, int64(1)
	allocations := testing.AllocsPerRun(2, func() {
		offset++
		must(t, s.Commit(name, Offsets{{}: {Offset: offset}}))
	})
	if allocations >= others {
		t.Errorf("a commit has allocated %v times", allocations)
	}

	must(t, s.Close())
	s = open(t, dir)
	if got := s.Fetch(name)[Partition{}].Offset; got != offset || len(s.Groups("")) != others {
		t.Errorf("got the offset %d, and %d groups", got, len(s.Groups("")))
	}
}

// BenchmarkCommit changes one offset among 209,000.
func BenchmarkCommit(b *testing.B) {
	for _, groups := range []int{1, 209} {
		b.Run(fmt.Sprint(groups, " groups"), func(b *testing.B) {
			s, err := OpenOffsets(b.TempDir())
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			offsets := Offsets{}
			for number := range int32(209_000 / groups) {
				offsets[Partition{"AAAAAAAAAAAAAAAAAAAAAA", number}] = Offset{Offset: 1e9}
			}
			var changes []*change
			for i := range groups {
				changes = append(changes, &change{name: Name{Group: fmt.Sprint(i)}, offsets: offsets})
			}

			err = s.submit(changes...)
			for offset := int64(0); b.Loop() && err == nil; offset++ {
				err = s.Commit(Name{Group: "0"}, Offsets{{"AAAAAAAAAAAAAAAAAAAAAA", 0}: {Offset: offset}})
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}
}
