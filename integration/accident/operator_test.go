//go:build system

package accident

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkasim"
)

// The operator does not know what has happened. They do only what the errors and the manual say, until the
// broker runs again.

// remount mounts after an accident, with the repairs of the manual. It reports whether the directory
// is mounted: a mount may refuse a directory that no repair helps.
func (n *node) remount() bool {
	err := n.mount()
	if err == nil && !n.reports("segments-lost") && !n.reports("partition-file") {
		return true
	}
	if err == nil {
		n.unmount()
	}

	refusal := n.daemon.Log().Tail(1)
	_, advice, hasSavedCopy := strings.Cut(refusal, "in this directory, run `")
	switch {
	case hasSavedCopy:
		command, _, _ := strings.Cut(advice, "`")
		n.w.must(n.shell(`cd "$0" && `+command, n.dir))
	case strings.Contains(refusal, "tierfs restore"):
		n.tierfs("restore", "--from", n.w.store.URL(), "--volume", n.name, n.dir)
	default:
		// The repair leaves a symlink or a directory alone, and says to move it elsewhere.
		n.w.must(n.shell(`find "$0" -name .tierfs-partition ! -type f -prune -exec rm -r {} +`, n.dir))
		// The repair leaves a file alone that is too large for a marker, because it may have records.
		n.w.must(n.shell(`find "$0" -type f -name '*.remote' -size +128c -exec truncate -s 0 {} +`, n.dir))
		n.tierfs("check", "--repair", "--config", n.daemon.Config(), n.dir)
	}
	return n.mount() == nil
}

// repair runs `tierfs evict`. It may name a second hard link, which the operator removes. It may also
// ask for a stop of a broker that has started on a damaged segment, and remembers its size.
func (n *node) repair() daemon.Result {
	r := n.tierfs("evict", n.dir)
	if strings.Contains(r.Stderr, "hard links") {
		n.w.must(n.shell(`find "$0" -type f -links +1 ! -name '*.log' -delete`, n.dir))
		r = n.tierfs("evict", n.dir)
	}
	if !n.restarted || !strings.Contains(r.Stderr, "stop the broker") {
		return r
	}
	n.stopBroker(cleanRestart)
	r = n.tierfs("evict", n.dir)
	n.w.reviveBrokers()
	return r
}

// maxStarts is how often the operator tries to start a broker. Each start may blame another file.
const maxStarts = 30

// reviveBroker starts the broker, and takes out of its way whatever it refuses.
func (n *node) reviveBroker() {
	n.restarted = true
	var err error
	for attempt := range maxStarts {
		err = n.startBroker()
		halt, refuses := errors.AsType[*kafkasim.Halt](err)
		if !refuses {
			break
		}
		n.w.must(n.appease(halt, attempt))
	}
	n.w.must(err)
}

func (n *node) appease(halt *kafkasim.Halt, attempt int) error {
	switch {
	case halt.Permission:
		return n.shell(`chown -R "$1:$1" "$0" "$0-out" && chmod -R u+rwX "$0" "$0-out"`, n.dir, fmt.Sprint(brokerUser))
	case halt.Path == n.path("meta.properties"):
		return errors.Join(os.RemoveAll(halt.Path), n.format())
	case halt.Path != "":
		return n.shell(`mv "$0" "$1" || rm -rf "$0"`, halt.Path, filepath.Join(n.w.mkdir(n.name+"-refused"), fmt.Sprint(attempt)))
	}
	return nil // the next start runs log recovery
}

func (n *node) shell(script string, args ...string) error {
	output, err := exec.CommandContext(n.w.ctx, "sh", append([]string{"-c", script}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, output)
	}
	return nil
}
