package catalog

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// The digest of an encrypted upload is keyed. If only some replicas encrypt, or if they have
// different digest keys, the same segment therefore has several digests.

// extent is what two uploads of the same segment have in common, whatever their digests are.
type extent struct {
	start, end uint64
	size       int64
}

func byDigest(a, b segmentKey) int { return slices.Compare(a.digest[:], b.digest[:]) }

// digestVariants returns a digest, followed by its keyed form for each digest key that is loaded.
func (c *Catalog) digestVariants(digest marker.Digest) []marker.Digest {
	variants := []marker.Digest{digest}
	for _, key := range c.opt.Store.Keys().Loaded() {
		if keyed := key.Digest(digest); !slices.Contains(variants, keyed) {
			variants = append(variants, keyed)
		}
	}
	return variants
}

// joinEncryptedCopies makes the uploads of one segment copies of each other, if only encryption gives
// them different digests.
func (all segmentSet) joinEncryptedCopies(c *Catalog) {
	same := map[extent][]segmentKey{}
	for key, s := range all {
		at := extent{s.Start, s.End, s.Size}
		same[at] = append(same[at], key)
	}
	for _, keys := range same {
		slices.SortFunc(keys, byDigest)
		for len(keys) > 1 {
			first, group := keys[0], []*Segment{all[keys[0]]}
			keys = slices.DeleteFunc(keys[1:], func(key segmentKey) bool {
				if !all.sameContent(c, first, key) {
					return false
				}
				group = append(group, all[key])
				return true
			})
			joinCopies(group)
		}
	}
}

// sameContent reports whether two segments with the same extent have the same bytes. If the keys do
// not allow a comparison of their digests, equal timestamps and leader epochs are enough.
func (all segmentSet) sameContent(c *Catalog, a, b segmentKey) bool {
	x := all[a]
	y := all[b]
	variants := c.digestVariants(a.digest)
	switch {
	case x.shift != y.shift:
		return false
	case slices.Contains(variants, b.digest), slices.Contains(c.digestVariants(b.digest), a.digest):
		return true
	case len(x.Copies) == 0 || len(y.Copies) == 0 || x.epoch != y.epoch || x.first != y.first || x.last != y.last:
		return false
	}
	encryptedX := remote.IsEncrypted(x.Copies[0].Marker)
	encryptedY := remote.IsEncrypted(y.Copies[0].Marker)
	digestKeys := len(variants) - 1
	if digestKeys == 0 {
		return encryptedX || encryptedY
	}
	return digestKeys > 1 && encryptedX && encryptedY
}

// joinCopies gives each segment of a group the copies of all.
func joinCopies(group []*Segment) {
	if len(group) < 2 {
		return
	}
	var joined Segment
	for _, s := range group {
		for _, c := range s.Copies {
			if !slices.Contains(joined.Copies, c) {
				joined.Copies = append(joined.Copies, c)
			}
		}
		joined.lost = cmp.Or(joined.lost, s.lost)
		joined.named = joined.named || s.named
		joined.damaged = joined.damaged || s.damaged
	}
	for _, s := range group {
		s.Copies = slices.Clone(joined.Copies)
		s.lost = joined.lost
		s.named = joined.named
		s.damaged = joined.damaged
	}
}

// shareCopies reports whether joinCopies has joined two segments.
func shareCopies(a, b *Segment) bool {
	return len(a.Copies) > 0 && slices.Contains(b.Copies, a.Copies[0])
}
