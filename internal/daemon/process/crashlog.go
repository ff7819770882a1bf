package process

import (
	"errors"
	"io"
	"os"
	"runtime/debug"

	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// keptCrash names the memfd that receives the Go runtime's output when a daemon crashes.
const keptCrash = "crash"

// maxCrashOutput is how many bytes of that output the next daemon reads. The goroutine that crashed
// comes first.
const maxCrashOutput = 64 << 10

// WatchCrashes makes the runtime copy its crash output to a memfd that the supervisor keeps. It
// returns the output of the previous daemon, which is empty if that daemon was killed.
func WatchCrashes(keeper *supervisor.Keeper) (last string, err error) {
	f, err := keptMemfd(keeper, keptCrash)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, 0, maxCrashOutput))
	if err != nil {
		return "", err
	}
	_, err = f.Seek(0, io.SeekStart)
	return string(text), errors.Join(err, f.Truncate(0),
		os.Setenv("GODEBUG", os.Getenv("GODEBUG")+",tracebacklabels=1"), // package fs finds the request by a label
		debug.SetCrashOutput(f, debug.CrashOptions{}))
}
