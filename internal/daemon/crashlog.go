package daemon

import (
	"errors"
	"io"
	"os"
	"runtime/debug"

	"github.com/tierfs/tierfs/holder"
)

// keptCrash is what the Go runtime prints when a daemon crashes.
const keptCrash = "crash"

// crashRoom is how much of it the next daemon reads, in bytes. The goroutine that crashed comes first.
const crashRoom = 64 << 10

// watchCrashes makes the runtime write what it prints when this process crashes also into memory that the holder keeps. It returns what is there of the
// last daemon: nothing if that was killed.
func watchCrashes(keep *holder.Keeper) (last string, err error) {
	f, err := keptMemory(keep, keptCrash)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, 0, crashRoom))
	if err != nil {
		return "", err
	}
	_, err = f.Seek(0, io.SeekStart)
	return string(text), errors.Join(err, f.Truncate(0),
		os.Setenv("GODEBUG", os.Getenv("GODEBUG")+",tracebacklabels=1"), // package fs finds the request by a label
		debug.SetCrashOutput(f, debug.CrashOptions{}))
}
