package sweep

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// markerIter reads what the catalog names, in the order of a listing.
type markerIter struct {
	v       Volume
	parts   []part // those not begun yet, in the order of their keys
	current part
	named   []source.Named // of now, not read yet
	first   string         // the stem of the first of these; "": not made yet
}

// part is one incarnation of a partition, or, of what it shares with other volumes, all of them.
type part struct {
	key    string // begins the keys of its objects, without a slash at the end
	incs   []marker.Incarnation
	reg    source.Registration // of one of these
	shared bool
}

// named returns the part's records in the order of their keys, and of those that name the same upload one.
func (p part) named(v Volume) []source.Named {
	if !p.shared {
		return slices.DeleteFunc(v.Named(p.incs[0]), func(n source.Named) bool { return n.Shared() })
	}
	var all []source.Named
	for _, inc := range p.incs {
		all = append(all, slices.DeleteFunc(v.Named(inc), func(n source.Named) bool { return !n.Shared() })...)
	}
	slices.SortFunc(all, func(a, b source.Named) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), bytes.Compare(a.LogHash[:], b.LogHash[:]), cmp.Compare(a.UploadID, b.UploadID))
	})
	return slices.CompactFunc(all, func(a, b source.Named) bool {
		return a.Start == b.Start && a.LogHash == b.LogHash && a.UploadID == b.UploadID
	})
}

// markersAfter begins behind a key. It has only what lies below dir.
func markersAfter(v Volume, registry map[marker.Incarnation]source.Registration, dir directory, after string) *markerIter {
	r := &markerIter{v: v}
	sharing := map[string]int{} // where a part is in r.parts, by its key
	for inc, reg := range registry {
		key := reg.Prefix
		if dir.shared {
			key = reg.Shared
		}
		if !within(key, dir.name) || key+prefixEnd <= after {
			continue
		}
		if i, known := sharing[key]; known {
			r.parts[i].incs = append(r.parts[i].incs, inc)
			continue
		}
		if dir.shared {
			sharing[key] = len(r.parts)
		}
		r.parts = append(r.parts, part{key, []marker.Incarnation{inc}, reg, dir.shared})
	}
	slices.SortFunc(r.parts, func(a, b part) int { return cmp.Compare(a.key+"/", b.key+"/") })
	for {
		stem, ok := r.stem()
		if !ok || stem > after {
			return r
		}
		r.advance()
	}
}

// advance goes on to the next record.
func (r *markerIter) advance() { r.named, r.first = r.named[1:], "" }

// prefixEnd stands after a directory's name, or an upload's stem, for what follows all that begin with these: in the order of bytes
// "0" comes after "/" and ".".
const prefixEnd = "0"

// within reports whether a prefix of keys is a directory of keys, or lies below it.
func within(prefix, dir string) bool { return prefix == dir || strings.HasPrefix(prefix, dir+"/") }

// stem returns that of the next record, false if there is none. The records of a partition are asked for when its turn comes.
func (r *markerIter) stem() (string, bool) {
	for len(r.named) == 0 {
		if len(r.parts) == 0 {
			return "", false
		}
		r.current, r.parts = r.parts[0], r.parts[1:]
		r.named = r.current.named(r.v)
	}
	if r.first == "" {
		r.first = r.current.reg.Stem(r.named[0].Record)
	}
	return r.first, true
}
