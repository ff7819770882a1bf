package backing

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// tree is an unmounted backing directory.
type tree struct {
	t    *testing.T
	path string
	root int
}

// newTree creates a backing directory with an identity, a registered partition and a tombstone.
func newTree(t *testing.T) *tree {
	t.Helper()
	path := t.TempDir()
	w := &tree{t, path, openTest(t, path)}
	w.write(".tierfs/volume", `{"id":"0123456789abcdef0123456789abcdef","name":"v"}`)
	w.write(".tierfs/epoch", `{"epoch":3,"nonce":"n","claimed":true}`)
	w.write(".tierfs/lock", "")
	w.write(".tierfs/reserve/1", "room")
	w.write(".tierfs/partitions/"+incarnation, `{"prefix":"p/v/t-0/`+incarnation+`"}`)
	w.write(".tierfs/tombstones/"+incarnation+"-00000000000000000042-0123456789abcdef", "x")
	w.write("t-0/00000000000000000000.log", "x")
	return w
}

const incarnation = "101112131415161718191a1b1c1d1e1f"

func (w *tree) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *tree) write(name, content string) {
	w.t.Helper()
	at := filepath.Join(w.path, name)
	w.do(os.MkdirAll(filepath.Dir(at), 0o755))
	w.do(os.WriteFile(at, []byte(content), 0o600))
}

// state returns the content of .tierfs that survives an unmount.
func (w *tree) state() map[string]string {
	w.t.Helper()
	all := map[string]string{}
	w.do(filepath.WalkDir(filepath.Join(w.path, ".tierfs"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == LockFile || strings.Contains(path, "/reserve/") {
			return err
		}
		b, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, w.path)] = string(b)
		return err
	}))
	return all
}

func (w *tree) pack() {
	w.t.Helper()
	files, err := readFiles(w.root)
	w.do(err)
	w.do(pack(w.root, files))
}

// Unpack refuses a file that is not a state of a known version, and leaves it unchanged.
func TestUnpackRefuses(t *testing.T) {
	for content, message := range map[string]string{
		"":               "cannot be read",
		`{"version":2}`:  "newer tierfs",
		`{"version":1}`:  "not a valid tierfs state file",
		`{"version":0}`:  "not a valid tierfs state file",
		`{"files":"no"}`: "cannot be read",
		`{"version":1,"files":{"volume":"e30=","../../x":""}}`: "which is not a tierfs state file",
	} {
		w := newTree(t)
		w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
		w.write(".tierfs", content)
		if err := Unpack(w.root); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: %v", content, err)
		}
		if b, err := os.ReadFile(filepath.Join(w.path, ".tierfs")); err != nil || string(b) != content {
			t.Errorf("%q is now %q, %v", content, b, err)
		}
	}
}

// After HandBack, Kafka can read the files that tierfs leaves in the partitions, and finds no
// temporary file there. If a segment is evicted, HandBack changes nothing.
func TestHandBackMakesFilesReadable(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		w := newTree(t)
		markerFile, temporary := "t-0/00000000000000000000.uploaded", "t-0/.tierfs-tmp-0123456789abcdef"
		w.write(markerFile, "TIERFSMK")
		w.write(temporary, "x")
		if evicted {
			w.write("u-0/00000000000000000000.remote", "x")
		}
		left, err := HandBack(t.Context(), w.root)
		w.do(err)
		if left.Uploads == evicted || left.Evicted > 0 != evicted {
			t.Errorf("got %+v", left)
		}
		info, err := os.Stat(filepath.Join(w.path, markerFile))
		w.do(err)
		_, err = os.Stat(filepath.Join(w.path, temporary))
		if readable, gone := info.Mode()&0o444 == 0o444, errors.Is(err, os.ErrNotExist); readable == evicted || gone == evicted {
			t.Errorf("evicted %v: the record is readable: %v, the temporary file is gone: %v", evicted, readable, gone)
		}
	}
}

// State returns the same results whether or not .tierfs is packed.
func TestState(t *testing.T) {
	w := newTree(t)
	w.write("volume", "not this one")
	type seen struct {
		id               Identity
		epoch            uint64
		entries          []string
		damaged          bool
		unknownIsMissing bool
	}
	scan := func() (out seen) {
		s, err := OpenState(w.root)
		w.do(err)
		defer func() { w.do(s.Close()) }()
		w.do(s.ReadJSON(VolumeFile, &out.id))
		var epoch Epoch
		w.do(s.ReadJSON(EpochFile, &epoch))
		out.epoch = epoch.Epoch
		for _, dir := range []string{PartitionsDir, TombstonesDir} {
			entries, err := s.Entries(dir)
			w.do(err)
			for _, e := range entries {
				out.entries = append(out.entries, dir+"/"+e.Name)
				if !e.Type.IsRegular() {
					t.Errorf("%s is a %v", e.Name, e.Type)
				}
			}
		}
		_, err = s.Marker(out.entries[1])
		out.damaged = err != nil && !errors.Is(err, fs.ErrNotExist)
		out.unknownIsMissing = errors.Is(s.ReadJSON(PartitionsDir+"/x", &epoch), fs.ErrNotExist)
		return out
	}
	before := scan()
	w.pack()
	after := scan()
	if !slices.Equal(before.entries, after.entries) || len(after.entries) != 2 || after.id != before.id || after.id.Name != "v" ||
		after.epoch != 3 || before.epoch != 3 || !after.damaged || !before.damaged || !after.unknownIsMissing || !before.unknownIsMissing {
		t.Errorf("%+v was %+v", after, before)
	}
}

// The unmount of a volume with very many evicted segments does not read all directories.
func TestHandBackLimitsCounting(t *testing.T) {
	w := newTree(t)
	w.write("t-1/00000000000000000000.remote", "x")
	for _, dir := range []string{"t-1", "t-2"} {
		w.do(os.MkdirAll(filepath.Join(w.path, dir), 0o755))
		for i := range maxEvictedCount {
			w.do(os.Link(filepath.Join(w.path, "t-1/00000000000000000000.remote"), fmt.Sprintf("%s/%s/%020d.remote", w.path, dir, i+1)))
		}
	}
	left, err := HandBack(t.Context(), w.root)
	if err != nil || !left.More || left.Evicted > maxEvictedCount+1 || left.First == "" {
		t.Errorf("%+v, %v", left, err)
	}
}

// A history manifest may be larger than other state files. It is packed apart from them, because an
// older version refuses its directory among those.
func TestHistoryIsPacked(t *testing.T) {
	w := newTree(t)
	w.write(".tierfs/deleted/"+incarnation, "deleted")
	w.write(".tierfs/history/"+incarnation, strings.Repeat("x", maxFile+1))
	want := w.state()
	w.pack()
	b, err := os.ReadFile(filepath.Join(w.path, ".tierfs"))
	w.do(err)
	var old struct{ Files, Deleted map[string][]byte }
	w.do(json.Unmarshal(b, &old))
	if len(old.Deleted) != 1 || len(old.Files) == 0 || old.Files["history/"+incarnation] != nil {
		t.Errorf("an older version reads %v and %v", slices.Collect(maps.Keys(old.Files)), slices.Collect(maps.Keys(old.Deleted)))
	}
	w.do(Unpack(w.root))
	if got := w.state(); !maps.Equal(got, want) {
		t.Errorf("the unpacked state has %v", slices.Collect(maps.Keys(got)))
	}
}

// The broker's user can give another user's file a reserved name before a mount.
func TestHandBackOpensOnlyOwnFiles(t *testing.T) {
	const log = "t-0/00000000000000000000"
	for _, c := range []struct {
		name, content string
		want          fs.FileMode
	}{
		{WipeGuard, "password", 0o600},
		{"t-0/" + PartitionFile, `{"password":"x"}`, 0o600},
		{log + UploadedSuffix, "password", 0o600},
		{"t-0/" + StartPrefix + "00000000000000000000", "password", 0o600},
		{"t-0/" + PartitionFile, `{"incarnation":"` + incarnation + `","of_a_later_version":1}`, 0o644},
		{"t-0/" + PartitionFile, "{}\n", 0o644},
		{log + UploadedSuffix, "TIERFSMK, but damaged", 0o644},
		{log + UploadedSuffix, "\x00\x00", 0o644},
		{"t-0/" + StartPrefix + "00000000000000000000", startMagic, 0o644},
	} {
		w := newTree(t)
		w.write(c.name, c.content)
		own := ownFiles{}
		w.do(walk(t.Context(), w.root, "", own.visit))
		unreadable, err := own.dirs[0].makeReadable(w.root)
		w.do(err)
		if (unreadable == c.name) != (c.want == 0o600) {
			t.Errorf("%s with %q: the result names %q", c.name, c.content, unreadable)
		}

		info, err := os.Stat(filepath.Join(w.path, c.name))
		w.do(err)
		if info.Mode() != c.want {
			t.Errorf("%s with %q has the mode %v", c.name, c.content, info.Mode())
		}
	}
}
