package restore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// scenario returns a function that sets up the same store and directory at each call: an empty
// directory, or an older state that lacks a segment of a-0. The restore has losses to report, and
// notes on individual partitions.
func scenario(t *testing.T, older bool) func(*testing.T) (Options, *catalogtest.Bucket, string) {
	b, state := catalogtest.New(t), t.TempDir()
	b.Payload = 10
	b.Claim(time.Hour)
	b.Segment("a-0", marker.NewIncarnation(), 0, catalogtest.First) // of a recreated topic
	b.Segment("b-3", marker.NewIncarnation(), 0, catalogtest.First)
	b.Segment("a-0", marker.NewIncarnation(), 0, catalogtest.First)
	b.Next("b-3")
	if older {
		if err := os.Chown(state, brokerUID, brokerGID); err != nil {
			t.Fatal(err)
		}
		mustRun(t, options(open(t, state), b))
		if err := os.WriteFile(filepath.Join(state, cleanFile), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b.Next("a-0")
	b.PutManifests(map[string][]byte{metaFile: []byte("cluster.id=C\nnode.id=7\n"), watermarkFile: checkpointOf("a 0 95"), logStartFile: checkpointOf("a 0 5")})
	b.AdvanceModTime(bucket.VolumeManifestKey(catalogtest.Prefix, catalogtest.Volume))
	return func(t *testing.T) (Options, *catalogtest.Bucket, string) {
		own, dir := catalogtest.New(t), t.TempDir()
		own.Store = b.Clone()
		if err := os.CopyFS(dir, os.DirFS(state)); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(dir, brokerUID, brokerGID); err != nil {
			t.Fatal(err)
		}
		o := options(open(t, dir), own)
		o.Explicit, o.TakeOver, o.Older, o.OnlyInSync = older, older, older, map[string]string{"a-0": "7"}
		return o, own, dir
	}
}

// filesOf returns the content of all files outside .tierfs, by their paths.
func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	all, root := map[string]string{}, os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
		if path == backing.StateDir {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, path)
		all[path] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// order returns the expected steps of a restore, given the steps for its partitions and the
// broker's files that it writes.
func order(partitions []string, files ...string) []string {
	each := func(step string, names ...string) (out []string) {
		for _, name := range names {
			out = append(out, step+name)
		}
		return out
	}
	moved := slices.DeleteFunc(slices.Clone(files), func(name string) bool { return name == metaFile })
	if len(moved) < len(files) {
		moved = append(moved, metaFile)
	}
	return slices.Concat(
		each("begin:", "lock", "tidy", "refuse", "staging"), []string{"identify", "journal:plan", "plant"}, each("root:", files...),
		[]string{"housekeeping", "journal:result", "finish:complete"}, each("finish:", partitions...), each("finish:move ", moved...), []string{"finish:sync"},
		each("finish:state ", backing.PartitionsDir, backing.IntentsDir, backing.TombstonesDir, backing.EpochFile, backing.RootFile, backing.HousekeepingFile, backing.StoppedFile),
		each("finish:", "drop", "identity", "tidy"),
	)
}

func crashEverywhere(t *testing.T, older bool, steps []string) {
	lay := scenario(t, older)

	// The store lacks committed records, which a run after a crash must report too.
	finish := func(t *testing.T, o Options) Result {
		t.Helper()
		result, err := runAsPredicted(t, o)
		if !errors.Is(err, ErrIncomplete) {
			t.Fatalf("the restore returns %v", err)
		}
		return result
	}

	o, _, dir := lay(t)
	var points []string
	o.Step = func(name string) { points = append(points, name) }
	want, files := finish(t, o), filesOf(t, dir)
	if len(want.Lost) != 1 || !strings.Contains(strings.Join(want.Notes, "\n"), "a-0: the restore leaves out 1 segment of an earlier directory") {
		t.Fatalf("without a crash: %+v", want)
	}
	if _, clean := files[cleanFile]; clean {
		t.Error("the broker would take its last stop for a clean one")
	}
	if diff := cmp.Diff(steps, slices.DeleteFunc(slices.Clone(points), func(name string) bool { return strings.HasSuffix(name, ":done") })); diff != "" {
		t.Errorf("the steps:\n%s", diff)
	}
	begun, ended := slices.Index(points, "begin:refuse:done"), slices.Index(points, "finish:identity:done")
	for i, point := range points {
		t.Run(point, func(t *testing.T) {
			o, b, dir := lay(t)
			var got Result
			o.Prepared = func(reported Result) { got = reported }
			crashAt(t, o, point)
			if err := backing.CheckState(t.Context(), o.Root); errors.Is(err, backing.ErrUnfinished) != (begun <= i && i < ended) {
				t.Errorf("a mount finds: %v", err)
			}
			if i > 0 && !locked(t, dir) {
				t.Error("the broker's user can access the directory")
			}
			if i >= begun { // the directory has recorded it
				o.Older = false
			}
			if i < ended { // from then on the restore is finished and has reported its result
				got = finish(t, o)
			}
			if diff := cmp.Diff(want, got) + cmp.Diff(files, filesOf(t, dir)); diff != "" {
				t.Error(diff)
			}
			if !unswept(t, dir) {
				t.Error("a sweep would delete what was left out")
			}
			wantOwner(t, dir, "a-0", recoveryFile)
			whole(t, o.Root, b, 2)
		})
	}
}
