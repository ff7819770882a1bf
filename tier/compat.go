package tier

import (
	"io/fs"
	"time"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
)

// This file keeps released names whose implementation is in internal packages.

// RootAttr holds the attributes of the volume's root as the broker sees them. The backing directory
// itself is accessible only to root.
type RootAttr = backing.RootAttr

// ColdPages are the ranges of an open file that were not in the page cache.
type ColdPages = sys.ColdPages

// FindCold returns the ranges of a file of size bytes that are not in the page cache. Call it
// before reading the file.
func FindCold(fd int, size int64) ColdPages { return sys.FindCold(fd, size) }

// LayoutOf returns the layout rules of the backing directory that is open as root. If kind is
// empty, it detects the broker from the file names, and returns nil if they identify none.
func LayoutOf(root int, kind layout.Kind, quiet time.Duration) (layout.Rules, error) {
	broker, err := backing.BrokerOf(root, kind, quiet)
	return broker.Rules(), err
}

// Hidden reports whether a name looks like one of tierfs' own, because it begins with .tierfs or
// ends like a marker. Other programs may use such a name too.
func Hidden(name string) bool { return backing.Hidden(name) }

// Visible returns the name under which an entry of the backing directory appears in the mount, or
// false if the entry is hidden. Like [Hidden], it considers only the name.
func Visible(below string) (string, bool) { return backing.Visible(below) }

// Holes returns the base offsets of a directory's missing segments in ascending order. names are
// the names of the backing files (see [Counting]), and path is the directory's path relative to the
// volume's root. rules may be nil while the layout is unknown.
func Holes(rules layout.Rules, path string, names []string) []uint64 {
	return backing.Holes(rules, path, names)
}

// Counting returns the names of the entries that can be a segment or an index.
func Counting(entries []fs.DirEntry) []string { return backing.FileNames(entries) }

// IsUpload reports whether name is a valid file name for an intent or a tombstone.
func IsUpload(name string) bool { return backing.IsUpload(name) }

// ValidName reports whether name is a valid volume name: up to 63 letters, digits, '.', '_' and
// '-', beginning with a letter or digit. The name is part of the volume's keys.
func ValidName(name string) bool { return backing.ValidName(name) }
