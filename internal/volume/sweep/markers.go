package sweep

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// markerIter iterates over a volume's markers in the order of a listing.
type markerIter struct {
	v       Volume
	parts   []part // not started yet, in key order
	current part
	named   []bucket.KnownMarker // remaining markers of current
	first   string               // cached stem of named[0]; "" if not computed yet
}

// part is the set of markers under one key prefix. It is either the private uploads of one
// incarnation, or the shared uploads of all incarnations of a partition.
type part struct {
	key    string // key prefix of its objects, without a trailing slash
	incs   []marker.Incarnation
	reg    bucket.Registration // of one of incs
	shared bool
}

// named returns the part's markers in key order. Several incarnations can have a marker for one
// shared upload, each with a reference of its own.
func (p part) named(v Volume) []bucket.KnownMarker {
	if !p.shared {
		return slices.DeleteFunc(v.Named(p.incs[0]), func(n bucket.KnownMarker) bool { return n.Shared() })
	}
	var all []bucket.KnownMarker
	for _, inc := range p.incs {
		all = append(all, slices.DeleteFunc(v.Named(inc), func(n bucket.KnownMarker) bool { return !n.Shared() })...)
	}
	slices.SortFunc(all, compareUploads)
	return all
}

// compareUploads orders the markers of a shared part by their keys.
func compareUploads(a, b bucket.KnownMarker) int {
	return cmp.Or(
		cmp.Compare(a.Start, b.Start),
		bytes.Compare(a.LogHash[:], b.LogHash[:]),
		cmp.Compare(a.UploadID, b.UploadID),
	)
}

// markersAfter returns an iterator over the markers whose keys are in dir and sort after the key
// after.
func markersAfter(v Volume, registry map[marker.Incarnation]bucket.Registration, dir directory, after string) *markerIter {
	r := &markerIter{v: v}
	sharing := map[string]int{} // index in r.parts, by key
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
		if !ok || stem+prefixEnd > after {
			return r
		}
		r.advance()
	}
}

// next returns all markers of the next upload. The last call of stem must have found one.
func (r *markerIter) next() []bucket.KnownMarker {
	n := 1
	for n < len(r.named) && compareUploads(r.named[0], r.named[n]) == 0 {
		n++
	}
	return r.named[:n]
}

// advance moves past the markers of the next upload.
func (r *markerIter) advance() {
	r.named = r.named[len(r.next()):]
	r.first = ""
}

// prefixEnd, appended to a directory's name or an upload's stem, gives a key that sorts after all
// keys of that directory or upload. In byte order, "0" follows "/" and ".".
const prefixEnd = "0"

// within reports whether the key prefix equals dir or is inside it.
func within(prefix, dir string) bool { return prefix == dir || strings.HasPrefix(prefix, dir+"/") }

// stem returns the stem of the next marker, or false at the end. It loads the markers of a
// partition only when it reaches that partition.
func (r *markerIter) stem() (string, bool) {
	for len(r.named) == 0 {
		if len(r.parts) == 0 {
			return "", false
		}
		r.current = r.parts[0]
		r.parts = r.parts[1:]
		r.named = r.current.named(r.v)
	}
	if r.first == "" {
		r.first = r.current.reg.Stem(r.named[0].Marker)
	}
	return r.first, true
}
