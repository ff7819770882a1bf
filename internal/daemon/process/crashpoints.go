//go:build crashpoints

package process

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// crashVariable names the file with the directives. The file must be outside the mount.
const crashVariable = "TIERFS_CRASHPOINTS"

// directives tell the daemon what to do at its named steps. They are in a file that a test replaces
// while the daemon runs, so that the test's setup does not trigger the crash. Each line is one
// directive:
//
//	crash POINT@N   SIGKILL the daemon and the supervisor at the Nth pass since the file changed
//	die POINT@N     like crash, but the supervisor survives
//	panic POINT     panic at each pass, as a bug would
//	hold POINT      block at the point for as long as the directive is in the file
//	hang POINT      like hold, and stop the heartbeats for good, as a deadlock would
//
// A point is the name of a step of package volume, optionally followed by ":done". Crashes and blocks
// are announced on stderr. A missing file has no directives.
type directives struct {
	path       string
	supervisor int // the supervisor's process id, or 0
	stderr     func(format string, args ...any)

	mu     sync.Mutex
	last   string
	passed map[string]int

	hung sync.Mutex // held to stop the daemon's heartbeats
}

// crashHook returns the function to call at each step, or nil if environ names no file with directives.
// supervisor is the supervisor's process id, or 0.
func crashHook(environ []string, stderr io.Writer, supervisor int) func(step string) {
	printf := func(format string, args ...any) { fmt.Fprintf(stderr, format, args...) }
	o := &directives{supervisor: supervisor, stderr: printf}
	for _, entry := range environ {
		if path, ok := strings.CutPrefix(entry, crashVariable+"="); ok {
			o.path = path
		}
	}
	if o.path == "" {
		return nil
	}
	return o.step
}

const pollInterval = time.Millisecond

func (o *directives) step(point string) {
	if point == "alive" {
		o.hung.Lock()
		defer o.hung.Unlock()
	}
	for held := false; ; held = true {
		crash, die, hold := o.pass(point, held)
		switch {
		case crash, die:
			o.stderr("crashing at %s\n", point)
			if crash && o.supervisor > 0 {
				killBoth(o.supervisor)
			}
			_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
			select {}
		case !hold:
			return
		case !held:
			o.stderr("holding at %s\n", point)
		}
		time.Sleep(pollInterval)
	}
}

// killBoth kills the supervisor and this process together, so that neither replaces the other. A
// third process sends the signals, and stops the supervisor first.
func killBoth(supervisor int) {
	kill := fmt.Sprintf("kill -STOP %d; kill -KILL %d; kill -KILL %[1]d", supervisor, unix.Getpid())
	if err := exec.Command("/bin/sh", "-c", kill).Start(); err == nil {
		select {}
	}
}

// pass returns the actions for one pass of a point. again is set if the pass has already been
// counted.
func (o *directives) pass(point string, again bool) (crash, die, hold bool) {
	b, _ := os.ReadFile(o.path)
	o.mu.Lock()
	defer o.mu.Unlock()
	if text := string(b); text != o.last {
		o.last = text
		o.passed = map[string]int{}
	}
	for line := range strings.Lines(o.last) {
		verb, what, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, count, _ := strings.Cut(what, "@")
		if name != point {
			continue
		}
		switch verb {
		case "crash", "die":
			if !again {
				o.passed[point]++
			}
			n, err := strconv.Atoi(count)
			now := err == nil && o.passed[point] == n
			crash = crash || (now && verb == "crash")
			die = die || (now && verb == "die")
		case "panic":
			panic("ordered at " + point)
		case "hold":
			hold = true
		case "hang":
			hold = true
			o.hung.TryLock()
		}
	}
	return crash, die, hold
}
