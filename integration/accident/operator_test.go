//go:build system

package accident

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// repair runs `tierfs evict`, and again after each piece of advice that its error or the status gives. It
// follows no advice twice, and returns the last result.
func (n *node) repair() daemon.Result {
	remedies := []func(advice string) bool{n.removeLinks, n.freeNames, n.evictWithoutBroker}
	if n.struck { // otherwise the operator knows that the files are the broker's
		remedies = append(remedies, n.keepObjects, n.recoverLogEnds)
	}

	for {
		r := n.audited("evict", n.dir)
		advice := r.Stderr
		if n.reports(damageProblem) {
			advice += n.problems[damageProblem].Fix
		}

		followed := slices.IndexFunc(remedies, func(remedy func(string) bool) bool { return remedy(advice) })
		if followed < 0 {
			return r
		}
		remedies = slices.Delete(remedies, followed, followed+1)
	}
}

// removeLinks removes the second hard links of the segments. Like each remedy, it reports whether the
// advice asks for that.
func (n *node) removeLinks(advice string) bool {
	if !strings.Contains(advice, "hard links") {
		return false
	}
	n.w.must(n.shell(`find "$0" -type f -links +1 ! -name '*.log' -delete`, n.dir))
	return true
}

// freeNames removes the symlinks and directories that have a segment's name.
func (n *node) freeNames(advice string) bool {
	if !strings.Contains(advice, "a symlink or a directory has the name") {
		return false
	}
	n.w.must(n.shell(`find "$0" -name '*.log' ! -type f -prune -exec rm -r {} +`, n.dir))
	return true
}

// evictWithoutBroker is for a broker that has started on a damaged segment or without a removed one, or that
// has a segment open under another name. No other broker may have to stop.
func (n *node) evictWithoutBroker(advice string) bool {
	renamed := n.struck && slices.Contains([]string{"rename", "encrypt and rename", "shred and remove"}, n.w.plan.accident.action.name)
	if (!n.restarted && !renamed) || !strings.Contains(advice, "stop the broker, and run the command again") {
		return false
	}
	n.stopBroker(cleanRestart)
	if r := n.audited("evict", n.dir); n.freeNames(r.Stderr) {
		n.audited("evict", n.dir)
	}
	n.w.reviveBrokers()
	return true
}

// keepObjects decides against the files that the status calls disputed, unless the repair says that their
// objects no longer fit into the log. The files must be set aside.
func (n *node) keepObjects(advice string) bool {
	if !strings.Contains(advice, "--keep-object") {
		return false
	}
	files := n.disputed()
	n.w.t.Logf("%s: %s needs --keep-object for %d files", n.w.plan, n.name, len(files))

	n.stopBroker(cleanRestart)
	contents := map[string][]byte{}
	for _, file := range files {
		contents[file], _ = os.ReadFile(n.path(file)) // nothing is owed of an unreadable file
	}

	n.unmount()
	n.chooseSides(files)
	for file, content := range contents {
		n.checkSetAside(file, content)
	}
	n.w.must(n.mount())
	n.w.reviveBrokers()
	return true
}

// chooseSides repairs with --keep-object for each file, and with --keep-local for those that an error names.
func (n *node) chooseSides(files []string) {
	var local []string
	for {
		args := []string{"check", "--repair", "--config", n.daemon.Config()}
		for _, file := range files {
			args = append(args, "--keep-object", file)
		}
		r := n.tierfs(slices.Concat(args, local, []string{n.dir})...)

		overlaps := slices.IndexFunc(files, func(file string) bool { return strings.Contains(r.Stderr, file+": its object has") })
		if overlaps < 0 || !strings.Contains(r.Stderr, "only --keep-local is possible") {
			return
		}
		local = append(local, "--keep-local", files[overlaps])
		files = slices.Delete(files, overlaps, overlaps+1)
	}
}

// disputed returns the paths of the disputed files below the log directory.
func (n *node) disputed() (files []string) {
	var status struct {
		Damaged []struct {
			Partition string   `json:"partition"`
			Disputed  []string `json:"disputed"`
		} `json:"damaged"`
	}
	n.w.must(json.Unmarshal([]byte(n.tierfs("status", "--json", n.dir).Stdout), &status))

	for _, d := range status.Damaged {
		for _, name := range d.Disputed {
			files = append(files, d.Partition+"/"+name)
		}
	}
	return files
}

// recoverLogEnds gets the removed segments at an end of a log back, or gives them up. The plan decides.
func (n *node) recoverLogEnds(advice string) bool {
	if !strings.Contains(advice, "restore --older") {
		return false
	}
	n.stopBroker(cleanRestart)

	givesUp := n.w.plan.accident.choice%2 == 0
	if !givesUp {
		before := n.inventory()
		n.unmount()
		n.tierfs("restore", "--older", "--from", n.w.store.URL(), "--volume", n.name, n.dir)
		n.w.must(n.mount())
		n.checkInventory("restore --older", before)
	}

	n.w.reviveBrokers()
	n.w.eventually("the status has accepted the log's ends", func() bool {
		return !n.reports(damageProblem) || !strings.Contains(n.problems[damageProblem].Fix, "restore --older")
	})
	return true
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
