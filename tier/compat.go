package tier

import (
	"io/fs"
	"time"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
)

// Names that this package has had since its first release, for what is below internal/ now.

// RootAttr are the attributes of the volume's root as the broker sees them; the
// directory below is closed to everyone but root.
type RootAttr = source.RootAttr

// ColdPages are the stretches of an open file that were not in the page cache.
type ColdPages = sys.ColdPages

// FindCold looks at a file of size bytes before it is read.
func FindCold(fd int, size int64) ColdPages { return sys.FindCold(fd, size) }

// LayoutOf gives the rules of a source: those of kind, or, where that is empty, of
// the broker that its names are signs of; nil while there are none. root is a
// descriptor of its directory below.
func LayoutOf(root int, kind layout.Kind, quiet time.Duration) (layout.Rules, error) {
	broker, err := source.BrokerOf(root, kind, quiet)
	return broker.Rules(), err
}

// Hidden reports whether a name looks like one of tierfs' own: it begins with .tierfs,
// or ends like a marker. Others than tierfs may use such a name, too.
func Hidden(name string) bool { return source.Hidden(name) }

// Visible returns the name under which a directory entry below is seen through
// the mount; false when it is not seen at all. It goes by the name alone, as [Hidden]
// does.
func Visible(below string) (string, bool) { return source.Visible(below) }

// Holes lists, ascending, the start offsets of the holes among the files of a
// directory, given by their names below (see [Counting]) and the directory's path from
// the volume's root. rules may be nil while the layout is not known.
func Holes(rules layout.Rules, path string, names []string) []uint64 {
	return source.Holes(rules, path, names)
}

// Counting lists the names of the entries that can be a segment or an index.
func Counting(entries []fs.DirEntry) []string { return source.FileNames(entries) }

// IsUpload reports whether an intent or a tombstone can have that name.
func IsUpload(name string) bool { return source.IsUpload(name) }

// ValidName reports whether a volume may be called so: up to 63 letters, digits,
// '.', '_' and '-', a letter or digit first. The name is a part of keys.
func ValidName(name string) bool { return source.ValidName(name) }

// Layout is [Volume.Broker] with the methods that tierfs 0.1.0 had.
func (v *Volume) Layout() layout.Rules { return v.Broker().Rules() }
