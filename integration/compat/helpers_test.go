//go:build system

package compat

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// startFakeBroker starts a process that keeps the lock file open, as a running broker does. The
// caller may stop the process early.
//
// The test process must not open the file itself. `tierfs plant` takes all lock files of a process
// for the log directories of one broker, which would include those of parallel tests.
func startFakeBroker(p *fixture.Plain) (stop func()) {
	p.T.Helper()
	cmd := exec.Command("sh", "-c", `exec 3>"$1" && echo && exec cat`, "sh", p.View(".lock"))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	p.Must(err)
	output, err := cmd.StdoutPipe()
	p.Must(err)
	p.Must(cmd.Start())
	stop = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			p.T.Errorf("the process with the lock file: %v", err)
		}
	})
	p.T.Cleanup(stop)
	_, err = output.Read(make([]byte, 1)) // the file is open
	p.Must(err)
	return stop
}

// stateAndSegments returns a picture of the backing directory without the cache, and without the
// directory that stops brokers, whose README each version writes in its own words.
func stateAndSegments(p *fixture.Plain) map[string]string {
	all := fixture.Snapshot(p.T, p.Path(""))
	maps.DeleteFunc(all, func(path, _ string) bool {
		return path == "/." || strings.HasPrefix(path, "/.tierfs/cache") || strings.Contains(path, "RUN-tierfs-mount-FIRST")
	})
	return all
}

// release is the commit of the first release, which does not support shared objects.
const release = "587c6bc"

// firstRelease builds the first release from the project's history. That takes a minute, so only
// the long form of the tests does it.
func firstRelease(t *testing.T) string {
	t.Helper()
	if !fixture.Soak() {
		t.Skip("it needs the first release, which the long form of the tests builds")
	}
	return fixture.BinaryOfCommit(t, release)
}

// The commits of later releases. A test of what one version does not know names that version, and
// only a test that applies to every release uses lastRelease.
const (
	release030  = "4cca2ff"
	release040  = "ae4d5a9"
	release050  = "3f40c2a7"
	release060  = "d2129673"
	release070  = "0ee57847"
	release080  = "d6e34c0d"
	release090  = "8562ea3a"
	lastRelease = release090
)
