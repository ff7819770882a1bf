package accident

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/marker"
)

// The operator does not know what has happened. They do only what the errors and the manual say, until the
// broker runs again.

// savedCopyAdvice matches the shell command with which a refused mount offers the saved copy of its state.
var savedCopyAdvice = regexp.MustCompile("in this directory, run `rm -rf \\.tierfs && mv (\\S+) \\.`")

// remount mounts after an accident, with the repairs of the manual. A mount may refuse a directory that no
// repair helps.
func (n *node) remount() error {
	err := n.mount()
	if err == nil && !n.reports("segments-lost") && !n.reports("partition-file") {
		return nil
	}
	if err == nil {
		n.unmount()
	}

	refusal := human.ErrorText(err)
	switch saved := savedCopyAdvice.FindStringSubmatch(refusal); {
	case saved != nil:
		n.w.result("the operator restores the saved state")
		n.restoreSavedState(saved[1])
	case strings.Contains(refusal, "tierfs restore"):
		n.w.result("the operator restores the state from the store")
		n.ran("restore", n.tierfs.Restore(false))
	default:
		n.w.result("the operator runs check --repair")
		n.checkAndRepair()
	}
	return n.mount()
}

func (n *node) restoreSavedState(pattern string) {
	files := n.w.files
	n.w.must(files.RemoveAll(n.path(backing.StateDir)))
	for _, path := range files.Glob(n.path(pattern)) {
		n.w.must(files.Rename(path, n.path(filepath.Base(path))))
	}
}

// obstacleAdvice matches a finding about a symlink or a directory that the repair leaves alone.
var obstacleAdvice = regexp.MustCompile(`(?m)^(\S+): .*move it elsewhere`)

// checkAndRepair runs `check --repair`, and does what that leaves to the operator.
func (n *node) checkAndRepair() {
	// The repair writes a partition's file only if its name is free.
	n.removeWhere(func(name string, info vfs.Info) bool { return name == ".tierfs-partition" && !info.IsRegular() })

	// The repair leaves a file alone that is too large for a marker, because it may have records.
	n.w.must(n.w.files.Walk(n.dir, func(path string, info vfs.Info) error {
		if !info.IsRegular() || !strings.HasSuffix(path, backing.RemoteSuffix) || info.Size <= marker.Size {
			return nil
		}
		return n.w.files.Truncate(path, 0)
	}))

	r := n.ran("check --repair", n.tierfs.Repair())
	obstacles := obstacleAdvice.FindAllStringSubmatch(r.Stdout, -1)
	for _, match := range obstacles {
		n.w.must(n.clearObstacle(n.path(match[1]), match[0]))
	}
	if len(obstacles) > 0 {
		n.ran("check --repair", n.tierfs.Repair())
	}
}

// clearObstacle follows the advice of a finding about a symlink or a directory.
func (n *node) clearObstacle(path, advice string) error {
	files := n.w.files
	original, err := files.Readlink(path)
	if err != nil || !files.Exists(original) || !strings.Contains(advice, "move that file into its place") {
		return files.RemoveAll(path)
	}
	return errors.Join(files.Remove(path), files.Move(original, path))
}

// removeWhere removes the files and directories in the log directory of which a condition is true.
func (n *node) removeWhere(condition func(name string, info vfs.Info) bool) {
	n.w.must(n.w.files.Walk(n.dir, func(path string, info vfs.Info) error {
		if !condition(filepath.Base(path), info) {
			return nil
		}
		return n.w.files.RemoveAll(path)
	}))
}

// repair runs `tierfs evict`, and again after each piece of advice that its error or the status gives. It
// follows no advice twice, and returns the last result.
func (n *node) repair() Result {
	remedies := []func(advice string) bool{n.removeLinks, n.freeNames, n.evictWithoutBroker}
	if n.struck { // otherwise the operator knows that the files are the broker's
		remedies = append(remedies, n.keepObjects, n.recoverLogEnds)
	}

	for {
		r := n.audited("evict", n.evict)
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
	n.w.result("the operator removes hard links")
	n.removeWhere(func(name string, info vfs.Info) bool {
		return info.IsRegular() && info.Links > 1 && !strings.HasSuffix(name, ".log")
	})
	return true
}

// freeNames removes the symlinks and directories that have a segment's name.
func (n *node) freeNames(advice string) bool {
	if !strings.Contains(advice, "a symlink or a directory has the name") {
		return false
	}
	n.w.result("the operator frees the name of a segment")
	n.removeWhere(func(name string, info vfs.Info) bool { return strings.HasSuffix(name, ".log") && !info.IsRegular() })
	return true
}

// evictWithoutBroker is for a broker that has started on a damaged segment or without a removed one, or that
// has a segment open under another name. No other broker may have to stop.
func (n *node) evictWithoutBroker(advice string) bool {
	renamed := n.struck && slices.Contains([]string{"rename", "encrypt and rename", "shred and remove"}, n.w.plan.accident.action.name)
	if (!n.restarted && !renamed) || !strings.Contains(advice, "stop the broker, and run the command again") {
		return false
	}
	n.w.result("the operator stops the broker for evict")
	n.stopBroker(cleanRestart)
	if r := n.audited("evict", n.evict); n.freeNames(r.Stderr) {
		n.audited("evict", n.evict)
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
	n.w.result("the operator chooses a side")
	decisions := n.disputed()

	n.stopBroker(cleanRestart)
	contents := map[string][]byte{}
	for _, d := range decisions {
		contents[d.File], _ = n.w.files.ReadFile(n.path(d.File)) // nothing is owed of an unreadable file
	}

	n.unmount()
	n.chooseSides(decisions)
	for _, d := range decisions {
		n.checkSetAside(d.File, contents[d.File])
	}
	n.w.must(n.mount())
	n.w.reviveBrokers()
	return true
}

// chooseSides repairs with the decisions, and changes to --keep-local for the files that an error names.
func (n *node) chooseSides(decisions []check.Decision) {
	for {
		r := n.ran(fmt.Sprint("check --repair ", decisions), n.tierfs.Repair(decisions...))
		overlaps := slices.IndexFunc(decisions, func(d check.Decision) bool {
			return d.KeepObject && strings.Contains(r.Stderr, d.File+": its object has")
		})
		if overlaps < 0 || !strings.Contains(r.Stderr, "only --keep-local is possible") {
			return
		}
		decisions[overlaps].KeepObject = false
	}
}

// disputed returns a decision for the object of each disputed file.
func (n *node) disputed() (decisions []check.Decision) {
	for _, d := range n.status().Damaged {
		for _, name := range d.Disputed {
			decisions = append(decisions, check.Decision{File: d.Partition + "/" + name, KeepObject: true})
		}
	}
	return decisions
}

// recoverLogEnds gets the removed segments at an end of a log back, or gives them up. The plan decides.
func (n *node) recoverLogEnds(advice string) bool {
	if !strings.Contains(advice, "restore --older") {
		return false
	}
	n.w.result("the operator decides about an end of the log")
	n.stopBroker(cleanRestart)

	givesUp := n.w.plan.accident.choice%2 == 0
	if !givesUp {
		before := n.inventory()
		n.unmount()
		n.ran("restore --older", n.tierfs.Restore(true))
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
	n.removeBlamedDirectory()

	var err error
	for range maxStarts {
		err = n.startBroker()
		halt, refuses := errors.AsType[*kafkasim.Halt](err)
		if !refuses {
			break
		}
		n.w.must(n.appease(halt))
	}
	n.w.must(err)
}

// removeBlamedDirectory removes the directories with a segment's name, if one has halted the broker. A startup
// ignores them, so the next roll would halt the broker again.
func (n *node) removeBlamedDirectory() {
	if !strings.HasSuffix(n.blamed, ".log") {
		return
	}
	if info, _ := n.w.files.Lstat(n.blamed); info.IsDir() {
		n.removeWhere(func(name string, info vfs.Info) bool { return strings.HasSuffix(name, ".log") && info.IsDir() })
	}
}

func (n *node) appease(halt *kafkasim.Halt) error {
	files := n.w.files
	switch {
	case halt.Permission:
		return errors.Join(n.returnToBroker(n.dir), n.returnToBroker(n.dir+"-out"))
	case halt.Path == n.path("meta.properties"):
		return errors.Join(files.RemoveAll(halt.Path), n.format())
	case halt.Path == "": // the next start runs log recovery
		return nil
	}

	if files.Move(halt.Path, filepath.Join(n.w.mkdir(n.name+"-refused"), fmt.Sprint(n.starts))) != nil {
		return files.RemoveAll(halt.Path)
	}
	return nil
}

// returnToBroker is `chown -R` and `chmod -R u+rwX`.
func (n *node) returnToBroker(dir string) error {
	files := n.w.files
	return files.Walk(dir, func(path string, info vfs.Info) error {
		mode := info.Mode | 0o600
		switch {
		case info.IsSymlink():
			return nil
		case info.IsDir():
			mode |= 0o100
		}
		return errors.Join(files.Chown(path, kafkasim.Ordinary().User), files.Chmod(path, mode))
	})
}
