package binaries

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
)

// Users of the same directory build a variant once, and none of them gets the file of a failed
// build.
func TestBuildsOnce(t *testing.T) {
	t.Setenv(variable, t.TempDir())
	get := func(build func(path string) error) (string, error) {
		d, err := Open()
		if err != nil {
			return "", err
		}
		path, err := d.once("variant", build)
		return path, errors.Join(err, d.Close())
	}
	failure := errors.New("the compiler was killed")
	_, err := get(func(path string) error { return errors.Join(os.WriteFile(path, []byte("half"), 0o755), failure) })
	if !errors.Is(err, failure) {
		t.Fatalf("a failed build returns %v", err)
	}
	var builds atomic.Int32
	var users sync.WaitGroup
	for range 8 {
		users.Go(func() {
			path, err := get(func(path string) error {
				builds.Add(1)
				return os.WriteFile(path, []byte("whole"), 0o755)
			})
			content, readErr := os.ReadFile(path)
			if err != nil || string(content) != "whole" {
				t.Errorf("got %q: %v, %v", content, err, readErr)
			}
		})
	}
	users.Wait()
	if builds.Load() != 1 {
		t.Errorf("the variant was built %d times", builds.Load())
	}
}
