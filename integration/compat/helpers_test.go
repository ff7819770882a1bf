//go:build system

package compat

import (
	"errors"
	"os"
	"os/exec"
	"sync"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// startFakeBroker starts a process that keeps the lock file open, as a running broker does. The
// caller may stop the process early.
//
// The test process must not open the file itself. `tierfs seed` takes all lock files of a process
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

// The commits of the releases. Only the last one can be taken over.
const (
	release010  = "587c6bc"
	release020  = "1cef9b6"
	release030  = "4cca2ff"
	release040  = "ae4d5a9"
	release050  = "3f40c2a7"
	release060  = "d2129673"
	release070  = "0ee57847"
	release080  = "d6e34c0d"
	release090  = "8562ea3a"
	release0100 = "563c3852"
	lastRelease = release0100
)
