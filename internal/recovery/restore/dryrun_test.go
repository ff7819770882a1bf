package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/tierfs/tierfs/internal/objstore"
)

// recordingStore records the requests that change a store.
type recordingStore struct {
	objstore.Store
	mu     sync.Mutex
	writes []string
}

func (s *recordingStore) record(keys ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = append(s.writes, keys...)
}

func (s *recordingStore) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	s.record(key)
	return s.Store.Put(ctx, key, body, o)
}

func (s *recordingStore) Delete(ctx context.Context, keys ...string) error {
	s.record(keys...)
	return s.Store.Delete(ctx, keys...)
}

// fileStates describes each file below a directory, so that any change shows.
func fileStates(t *testing.T, root int) (states []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(fmt.Sprintf("/proc/self/fd/%d", root)), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			states = append(states, fmt.Sprint(name, info.Mode(), info.Size(), info.Sys().(*syscall.Stat_t).Ctim))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return states
}

// runAsPredicted is [Run] after a dry run, which must change nothing and have the same outcome.
func runAsPredicted(t *testing.T, o Options) (Result, error) {
	t.Helper()
	store := &recordingStore{Store: o.Store}
	dry := o
	dry.DryRun = true
	dry.Store = o.Store.WithStore(store)
	dry.Begin, dry.Prepared, dry.Progress = nil, nil, nil
	before := fileStates(t, o.Root)
	predicted, predictedErr := Run(t.Context(), dry)
	if diff := cmp.Diff(before, fileStates(t, o.Root)); diff != "" || len(store.writes) > 0 {
		t.Errorf("the dry run has written %q, or changed the directory:\n%s", store.writes, diff)
	}
	result, err := Run(t.Context(), o)
	anyOrder := cmpopts.SortSlices(func(a, b string) bool { return a < b })
	if diff := cmp.Diff(result, predicted, anyOrder, cmpopts.EquateEmpty()); diff != "" || fmt.Sprint(err) != fmt.Sprint(predictedErr) {
		t.Errorf("the restore returns %v, but the dry run %v; the results (-restore +dry run):\n%s", err, predictedErr, diff)
	}
	return result, err
}

func TestDryRunDuringAnotherRestore(t *testing.T) {
	_, v, o, _ := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	crashAt(t, o, "journal:plan")
	o.As = "clone"
	if _, err := runAsPredicted(t, o); err == nil {
		t.Error("a rehearsal has continued a restore")
	}
}

// The files beside a directory that does not exist yet are not taken for its contents.
func TestDryRunIntoAbsentDirectory(t *testing.T) {
	_, v, o, dir := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	sibling := filepath.Join(dir, "u-0")
	if err := errors.Join(os.Mkdir(sibling, 0o755), os.WriteFile(filepath.Join(sibling, "00000000000000000000.log"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	o.DryRun = true
	o.Absent = true
	if result, err := Run(t.Context(), o); err != nil || result.Partitions != 1 {
		t.Errorf("%v: %+v", err, result)
	}
}
