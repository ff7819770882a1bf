package backing

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// Holes returns the base offsets, in ascending order, of the holes in a directory. A hole is an
// index without a segment. names are the directory's backing file names (see [FileNames]), and path
// is relative to the volume's root. rules is nil if the layout is unknown.
//
// A directory has no holes if its layout has no index, if it is not a partition, if the broker
// tiers it itself, or if it is being deleted. A segment that the broker is about to delete or
// replace (N.log.deleted and the like) counts as present, because the broker finishes that
// operation at its next startup.
func Holes(rules *layout.Broker, path string, names []string) []uint64 {
	suffix := bucket.IndexSuffix
	if rules != nil {
		suffix = rules.IndexSuffix()
		isBrokersChain := func(name string) bool { return rules.Disqualifies(name) == layout.TieredByBroker }
		if _, why := rules.Classify(path); suffix == "" || why != "" || slices.ContainsFunc(names, isBrokersChain) {
			return nil
		}
	}
	there := map[uint64]bool{}
	var indexes []uint64
	for _, backingName := range names {
		name, visible := Visible(backingName)
		start, rest, ok := segment.ParseBaseOffset(name)
		switch {
		case !visible || !ok:
		case rest == bucket.LogSuffix || strings.HasPrefix(rest, bucket.LogSuffix+"."):
			there[start] = true
		case rest == suffix && name == backingName:
			indexes = append(indexes, start)
		}
	}
	out := slices.DeleteFunc(indexes, func(start uint64) bool { return there[start] })
	slices.Sort(out)
	return out
}

// FileNames returns the names of the entries that can be a segment or an index. These are regular
// files, and symbolic links to files that an operator keeps elsewhere. A marker is never a link.
func FileNames(entries []fs.DirEntry) (names []string) {
	for _, e := range entries {
		isVisibleLink := e.Type()&fs.ModeSymlink != 0 && !Hidden(e.Name())
		if e.Type().IsRegular() || isVisibleLink {
			names = append(names, e.Name())
		}
	}
	return names
}

// IndexSuffixOf returns the suffix of a broker's index files. b is nil if the broker is unknown.
func IndexSuffixOf(b *layout.Broker) string {
	if b == nil {
		return bucket.IndexSuffix
	}
	return b.IndexSuffix()
}
