package volume

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
)

// namesOfBroker are the steps that only make a name change that the broker has requested. As on a
// native file system, the change is durable when the broker syncs the directory. The next mount
// repairs the result of a crash between these steps, whichever names have reached the disk.
var namesOfBroker = []string{
	"rename:name", "rename:record", "rename:discard", "rename:replaced", "unlink:name", "rmdir", "rmdir:hidden",
}

// checkTrace checks a trace against the rules for all durable steps, and returns the violations.
// found is set if a previous daemon was killed, so that none of its writes count as durable.
//
//   - A file of tierfs is synced before it gets its name, before another file is removed because of
//     it, and before a request to the store.
//   - A name change is synced in each of its directories before the next action, and before the
//     operation ends.
//   - A name change of the broker is durable before a marker that the old name needed is removed.
//   - The intent precedes the first PUT, the verification precedes the marker, and the marker
//     precedes the removal of the intent.
//   - Nothing is deleted before the store has confirmed who owns the volume.
func checkTrace(t *trace, found bool) []string {
	c := &traceChecker{dirty: map[string]bool{}, rehydrating: map[string]bool{}, unsyncedByBroker: map[string]string{}, unsynced: map[string]string{}, synced: map[string]bool{}, found: found}
	for _, e := range t.events {
		c.event(e)
	}
	c.requireSyncedDirs("the end")
	return c.problems
}

type traceChecker struct {
	problems         []string
	found            bool
	step             string
	dirty            map[string]bool   // files written and not synced
	rehydrating      map[string]bool   // files being rehydrated, whose content is not trusted yet
	unsynced         map[string]string // directories with unsynced name changes, and the event of each
	unsyncedByBroker map[string]string // the same for name changes that the broker must sync
	synced           map[string]bool   // files that were synced in this trace
	effects          []string          // requests to the store, and files that were renamed into place
}

func (c *traceChecker) problem(format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

func (c *traceChecker) event(e event) {
	file := e.paths[0]
	switch e.op {
	case "step":
		c.step = file
	case "store":
		c.store(e)
	case "fsync":
		delete(c.dirty, file)
		delete(c.rehydrating, file)
		delete(c.unsynced, file)
		delete(c.unsyncedByBroker, file)
		c.synced[file] = true
	case "write", "truncate", "allocate", "times", "chmod", "xattr":
		c.requireSyncedDirs(e.String())
		if c.step == "rehydrate:fill" {
			c.rehydrating[file] = true
		} else if ofTierfs(file) {
			c.dirty[file] = true
		}
		delete(c.synced, file)
	case "create":
		c.requireSyncedDirs(e.String()) // a temporary file or the lock: nothing relies on its name
	case "mkdir":
		c.requireSyncedDirs(e.String())
		c.dirty[file] = true
	case "rename":
		c.rename(e)
	case "unlink":
		c.requireSyncedDirs(e.String())
		c.clean(e)
		c.requireDurableNames(e)
		if base, ok := strings.CutSuffix(file, backing.UploadedSuffix); ok && c.found && !c.synced[base+backing.RemoteSuffix] {
			c.problem("%s before the fsync of %s", e, base+backing.RemoteSuffix)
		}
		if path.Base(path.Dir(file)) == "intents" && !c.after("record ", uploadIn(file)) && !c.found {
			c.problem("%s: no record is there", e)
		}
		c.named(path.Dir(file), e)
	default:
		c.problem("%s: what is this?", e)
	}
}

func ofTierfs(file string) bool {
	return backing.Hidden(path.Base(file)) || strings.HasPrefix(file, backing.StateDir) || strings.HasPrefix(path.Base(file), "temp")
}

// requireSyncedDirs reports each directory in which a name was changed and not synced.
func (c *traceChecker) requireSyncedDirs(before string) {
	for _, dir := range slices.Sorted(maps.Keys(c.unsynced)) {
		c.problem("%s before the fsync of %s after %s", before, dir, c.unsynced[dir])
	}
}

// clean checks that no file of tierfs has unsynced writes.
func (c *traceChecker) clean(e event) {
	for _, file := range slices.Sorted(maps.Keys(c.dirty)) {
		c.problem("%s before the fsync of %s", e, file)
	}
}

// requireDurableNames checks that the broker's name changes are durable before the related markers are removed.
func (c *traceChecker) requireDurableNames(e event) {
	if !strings.HasSuffix(e.paths[0], backing.RemoteSuffix) && !strings.HasSuffix(e.paths[0], backing.UploadedSuffix) {
		return
	}
	for _, dir := range slices.Sorted(maps.Keys(c.unsyncedByBroker)) {
		c.problem("%s before the fsync of %s after %s", e, dir, c.unsyncedByBroker[dir])
	}
}

// named records a name change in a directory.
func (c *traceChecker) named(dir string, e event) {
	switch {
	case !slices.Contains(namesOfBroker, c.step):
		c.unsynced[dir] = e.String()
	case c.step == "rename:name" || c.step == "unlink:name":
		c.unsyncedByBroker[dir] = e.String()
	}
}

func (c *traceChecker) rename(e event) {
	from, to := e.paths[0], e.paths[1]
	c.requireSyncedDirs(e.String())
	c.clean(e)
	if strings.HasPrefix(to, backing.StateDir+"/tombstones/") {
		c.requireDurableNames(e)
	}
	back := strings.HasSuffix(from, backing.RemoteSuffix) && !strings.HasSuffix(to, backing.RemoteSuffix)
	if back && path.Dir(from) == path.Dir(to) && (c.rehydrating[from] || (c.found && !c.synced[from])) {
		c.problem("%s before the fsync of %s", e, from)
	}
	c.named(path.Dir(to), e)
	if path.Dir(from) != path.Dir(to) {
		c.named(path.Dir(from), e)
	}
	switch {
	case path.Base(path.Dir(to)) == "intents":
		c.effects = append(c.effects, "intent "+to)
	case strings.HasSuffix(to, backing.UploadedSuffix) && (strings.HasPrefix(c.step, "upload:") || strings.HasPrefix(c.step, "renew:")):
		if !c.after("head ", ".log") {
			c.problem("%s: the object was not checked in the store", e)
		}
		c.effects = append(c.effects, "record "+to)
	}
	if c.rehydrating[from] {
		delete(c.rehydrating, from)
		c.rehydrating[to] = true
	}
}

func (c *traceChecker) store(e event) {
	op, key := e.paths[0], e.paths[1]
	if strings.HasPrefix(path.Base(key), "probe") { // objstore.Clock writes it to read the store's time
		return
	}
	switch op {
	case "put":
		c.requireSyncedDirs(e.String())
		c.clean(e)
		if path.Base(key) != bucket.OwnerFile && !strings.Contains(key, "/"+backing.StateDir+"/") && !c.announced(key) {
			c.problem("%s: no intent says so", e)
		}
	case "delete":
		c.requireSyncedDirs(e.String())
		if !c.after("get ", bucket.OwnerFile) {
			c.problem("%s: the volume's owner was not checked", e)
		}
	}
	c.effects = append(c.effects, op+" "+key)
}

// announced reports whether an object may be PUT. A private object needs an intent. A shared object
// needs an intent for its reference, and the reference is PUT first.
func (c *traceChecker) announced(key string) bool {
	if !strings.Contains(key, "/"+bucket.SharedDir+"/") {
		return c.after("intent ", uploadIn(key))
	}
	names := strings.Split(path.Base(key), ".")
	switch names[len(names)-1] {
	case "ref":
		return c.after("intent ", names[1])
	case "log", "side":
		return c.after("put ", "/"+names[0]+".") && c.after("put ", ".ref")
	case "doomed":
		return c.after("get ", bucket.OwnerFile)
	}
	return names[0] == "claim"
}

// uploadIn returns the part of a path that identifies an upload.
func uploadIn(path string) string {
	i := strings.Index(path, "upload")
	if i < 0 {
		return ""
	}
	id, _, _ := strings.Cut(path[i:], ".")
	return id
}

// after reports whether an earlier event starts with begin and contains within. A marker's file
// name does not identify its upload.
func (c *traceChecker) after(begin, within string) bool {
	return slices.ContainsFunc(c.effects, func(s string) bool {
		return strings.HasPrefix(s, begin) && (begin == "record " || strings.Contains(s, within))
	})
}
