package source

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/segment"
)

// Holes lists, ascending, the start offsets of the holes among the files of a
// directory, given by their names below (see Counting) and the directory's path from
// the volume's root. rules may be nil while the layout is not known; where it has no index, or the
// directory is no partition or on its way out, there is no hole. Nor is there one
// beside a segment that its broker is about to delete or to replace (N.log.deleted
// and the like): the broker's next start goes on with that.
func Holes(rules layout.Rules, path string, names []string) []uint64 {
	suffix := IndexSuffix
	if rules != nil {
		suffix = rules.IndexSuffix()
		if _, why := rules.Classify(path); suffix == "" || why != "" {
			return nil
		}
	}
	there := map[uint64]bool{}
	var indexes []uint64
	for _, backingName := range names {
		name, visible := Visible(backingName)
		start, rest, ok := segment.ParseStem(name)
		switch {
		case !visible || !ok:
		case rest == LogSuffix || strings.HasPrefix(rest, LogSuffix+"."):
			there[start] = true
		case rest == suffix && name == backingName:
			indexes = append(indexes, start)
		}
	}
	out := slices.DeleteFunc(indexes, func(start uint64) bool { return there[start] })
	slices.Sort(out)
	return out
}

// FileNames lists the names of the entries that can be a segment or an index: regular
// files, and links to where somebody keeps one. No marker is a link.
func FileNames(entries []fs.DirEntry) (names []string) {
	for _, e := range entries {
		if e.Type().IsRegular() || e.Type()&fs.ModeSymlink != 0 && !Hidden(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// IndexSuffixOf returns the suffix of a broker's indexes. nil: the broker is not known.
func IndexSuffixOf(b *layout.Broker) string {
	if b == nil {
		return IndexSuffix
	}
	return b.IndexSuffix()
}
