//go:build crashpoints

package crashpoint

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

// crashVariable names the file with the orders. It must not lie in the mount.
const crashVariable = "TIERFS_CRASHPOINTS"

// orders are what a test tells the daemon to do at its named steps, in a file that
// the test replaces while the daemon runs, so that what prepares a crash does not
// meet it. Each line is one:
//
//	crash POINT@N   at the N-th pass since the file was changed, end by SIGKILL, and the holder with it
//	die POINT@N     the same without the holder
//	panic POINT     panic at each pass, as a bug would
//	hold POINT      stand still there for as long as the file says so
//	hang POINT      the same, and let the daemon give no sign of life any more, as with a lock that is never released
//
// Points are the names of package tier's steps, with ":done" behind them. Both are
// announced on stderr. A file that is missing has no orders.
type orders struct {
	path   string
	holder int // process; 0: none
	stderr func(format string, args ...any)

	mu     sync.Mutex
	last   string
	passed map[string]int

	hung sync.Mutex // held while the daemon is to give no sign of life
}

// Hook returns the function to call at each step, or nil if environ names no file with orders.
// holder is the supervisor's process id, or 0.
func Hook(environ []string, stderr io.Writer, holder int) func(step string) {
	o := &orders{holder: holder, stderr: func(format string, args ...any) { fmt.Fprintf(stderr, format, args...) }}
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

const holdPace = time.Millisecond

func (o *orders) step(point string) {
	if point == "alive" {
		o.hung.Lock()
		defer o.hung.Unlock()
	}
	for held := false; ; held = true {
		crash, die, hold := o.pass(point, held)
		switch {
		case crash, die:
			o.stderr("crashing at %s\n", point)
			if crash && o.holder > 0 {
				endBoth(o.holder)
			}
			_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
			select {}
		case !hold:
			return
		case !held:
			o.stderr("holding at %s\n", point)
		}
		time.Sleep(holdPace)
	}
}

// endBoth ends the holder and this process at once: neither may replace the other. A
// third process does it, to which the holder stands still meanwhile.
func endBoth(holder int) {
	kill := fmt.Sprintf("kill -STOP %d; kill -KILL %d; kill -KILL %[1]d", holder, unix.Getpid())
	if err := exec.Command("/bin/sh", "-c", kill).Start(); err == nil {
		select {}
	}
}

// pass says what is ordered for one pass of a point; again: it has been counted.
func (o *orders) pass(point string, again bool) (crash, die, hold bool) {
	b, _ := os.ReadFile(o.path)
	o.mu.Lock()
	defer o.mu.Unlock()
	if text := string(b); text != o.last {
		o.last, o.passed = text, map[string]int{}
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
			crash, die = crash || now && verb == "crash", die || now && verb == "die"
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
