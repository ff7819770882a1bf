package layout

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// maxProbedDirs is the maximum number of subdirectories that Detect lists.
const maxProbedDirs = 1000

// Detect determines which broker owns a data directory from the names in the root and one level
// below. names returns the entries of a directory, given its path relative to the root ("" for the
// root itself). An error, such as for a path that is not a directory, counts as an empty directory.
// ok is false if the evidence is missing or ambiguous, because a wrong guess could evict data that
// the broker still needs.
//
// The result is Generic if there are segments in the root, or in directories that no known broker
// would have created.
func Detect(names func(dir string) ([]string, error)) (kind Kind, ok bool) {
	list := func(dir string) []string {
		found, err := names(dir)
		if err != nil {
			return nil
		}
		return found
	}
	root := list("")
	for _, b := range brokers {
		if b.ownsRoot != nil && b.ownsRoot(root, list) {
			return b.kind, true
		}
	}
	return detectBelow(root, list)
}

// detectBelow detects the broker from the contents of the root's subdirectories.
func detectBelow(root []string, list func(string) []string) (Kind, bool) {
	segments := slices.ContainsFunc(root, isLog)
	ambiguous := false
	probed := 0
	for _, dir := range root {
		_, _, hasBaseOffset := segment.ParseBaseOffset(dir)
		if hasBaseOffset || strings.HasPrefix(dir, ".") {
			continue
		}
		probed++
		if probed > maxProbedDirs {
			break
		}
		names := list(dir)
		hasLog := slices.ContainsFunc(names, isLog)
		for _, b := range brokers {
			if b.ownsDirectory != nil && b.ownsDirectory(dir, names) {
				return b.kind, true
			}
			ambiguous = ambiguous || (hasLog && b.mayOwnDirectory != nil && b.mayOwnDirectory(dir))
		}
		segments = segments || hasLog
	}
	if segments && !ambiguous {
		return Generic, true
	}
	return "", false
}

// RootOf returns the data directory that contains path, if path is a directory that the broker
// creates and removes. RootOf examines only the components of path, not the disk.
func (b *Broker) RootOf(path string) (root string, ok bool) {
	if b.rootOf == nil {
		return "", false
	}
	return b.rootOf(path)
}

// Contents describes, for use in messages, the entries by which a user can recognize the root of
// the data directory.
func (b *Broker) Contents() []string { return slices.Clone(b.contents) }

// RootSetting returns the name of the broker setting for the data directory.
func (b *Broker) RootSetting() string { return b.rootSetting }

// ManyRoots reports whether the broker can have several data directories, some of which may contain
// no partition.
func (b *Broker) ManyRoots() bool { return b.manyRoots }

// UnmountedErrors returns the lines that the broker logs when it is started on dir while tierfs is
// not mounted there.
func (b *Broker) UnmountedErrors(dir string) []string {
	lines := slices.Clone(b.unmountedErrors)
	for i := range lines {
		lines[i] = strings.ReplaceAll(lines[i], "%s", dir)
	}
	return lines
}

// EmptiedFile returns the name of the file in the root that the broker empties when it is started
// while tierfs is not mounted, and the content of the emptied file. The broker then exits without
// loading any log, so the file's previous content is still correct. name is "" if there is no such
// file.
func (b *Broker) EmptiedFile() (name, empty string) { return b.emptiedFile, b.emptyContent }

// isLog reports whether name is the name of a segment file.
func isLog(name string) bool {
	_, suffix, ok := segment.ParseBaseOffset(name)
	return ok && suffix == ".log"
}
