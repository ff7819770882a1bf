package iggy

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/fstest"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
)

func TestStable(t *testing.T) {
	changing := func(times int) func() (map[string][]byte, error) {
		pass := 0
		return func() (map[string][]byte, error) {
			pass++
			return map[string][]byte{journalFile: []byte(strconv.Itoa(min(pass, times)))}, nil
		}
	}
	if files, err := stable(changing(3)); err != nil || string(files[journalFile]) != "3" {
		t.Errorf("%q, %v", files, err)
	}
	if _, err := stable(changing(maxPasses)); !errors.Is(err, ErrChanging) {
		t.Errorf("metadata that always changes: %v", err)
	}
}

func TestCompareMetadata(t *testing.T) {
	state := func(sequence byte, snapshot, journal string) map[string][]byte {
		superblock := make([]byte, 102)
		superblock[8] = sequence
		return map[string][]byte{"metadata/superblock.b": superblock, snapshotFile: []byte(snapshot), journalFile: []byte(journal)}
	}
	states := []map[string][]byte{nil, state(1, "a", ""), state(1, "a", "op"), state(2, "b", "")}
	for i, local := range states {
		for j, stored := range states {
			if got := CompareMetadata(local, stored); (got > 0) != (i > j) || (got == 0) != (i == j) {
				t.Errorf("state %d against %d: %d", i, j, got)
			}
		}
	}
}

func TestWhichFiles(t *testing.T) {
	partition := []string{AnchorName(5), "offsets/consumers/1", "offsets/groups/2"}
	metadata := []string{journalFile, snapshotFile}
	all, dir := fstest.MapFS{}, t.TempDir()
	for _, name := range slices.Concat(partition, metadata, []string{"superblock.a", "00000000000000000005.log", "prepares-1/x", "metadata/journal.wal.tmp"}) {
		all[name] = &fstest.MapFile{Data: []byte(name)}
	}
	err := os.CopyFS(dir, all)
	root, errOpen := os.Open(dir)
	if err != nil || errOpen != nil {
		t.Fatal(err, errOpen)
	}
	defer root.Close()
	if files, err := PartitionFiles(int(root.Fd())); err != nil || !slices.Equal(slices.Sorted(maps.Keys(files)), partition) {
		t.Errorf("of the partition: %q, %v", files, err)
	}
	if files, err := Metadata(int(root.Fd()), linux.Owner{}); err != nil || !slices.Equal(slices.Sorted(maps.Keys(files)), metadata) {
		t.Errorf("of the metadata: %q, %v", files, err)
	}
	for _, name := range []string{"offsets/groups/../../../x", "offsets/groups/x/../y", "metadata/../x", "/metadata/x"} {
		if IsPartitionFile(name) || IsMetadataFile(name) {
			t.Errorf("a restore would write %s", name)
		}
	}
}

// The index of a segment that verifies fits that segment.
func FuzzBuildIndex(f *testing.F) {
	log, _, _ := segmenttest.Iggy(0, 3, 2, indexInterval/3)
	f.Add(log)
	f.Fuzz(func(t *testing.T, log []byte) {
		if index, err := BuildIndex(bytes.NewReader(log), int64(len(log)), 0); err == nil && !IndexFits(index, int64(len(log))) {
			t.Errorf("the index %x does not fit", index)
		}
	})
}

func TestUntestedFormat(t *testing.T) {
	for want, files := range map[string]fstest.MapFS{
		"":                          {journalFile: {}, formatFile: {Data: []byte(testedFormat + "\n")}},
		"Iggy 0.9 or earlier":       {journalFile: {}, "state/log": {}},
		`storage-format "A\x1b"`:    {formatFile: {Data: []byte("A\x1b\r\n")}},
		`storage-format ""`:         {formatFile: {}},
		"unreadable storage-format": {formatFile + "/x": {}},
	} {
		dir := t.TempDir()
		root, err := os.Open(dir)
		if err := errors.Join(err, os.CopyFS(dir, files)); err != nil {
			t.Fatal(err)
		}
		if got := UntestedFormat(int(root.Fd())); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		root.Close()
	}
}
