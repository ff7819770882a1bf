package catalog

import "github.com/tierfs/tierfs/internal/bucket/remote"

// HasSidecars reports whether the listing has shown an object with index files of the copy.
func (c *Copy) HasSidecars() bool { return len(c.sidecars) > 0 }

// SidecarMemory estimates the bytes of memory that [Reader.Sidecars] needs for the segment.
func (s *Segment) SidecarMemory() int64 {
	c := s.Copies[0]
	var stored int64
	for _, one := range c.sidecars {
		stored += one.size
	}
	decoded := max(stored, c.Marker.IndexSize*5/2) // a time index has entries of 12 bytes instead of 8
	if c.Marker.Encoding == remote.Plain {
		return decoded
	}
	return stored + decoded
}

// TailPacks returns the keys of the packs that [Reader.ReadTail] reads. ok is false if their existence
// does not show that the tail is readable: it is partly in sealed segments, or a pack needs an
// encryption key that its index lacks.
func (c *Chain) TailPacks() (keys []string, ok bool) {
	if c.Tail == nil {
		return nil, true
	}
	for _, s := range c.Tail.spans {
		for at := s.from; at < s.next; {
			p := best(c.parts, at)
			if p.segment != nil {
				return nil, false
			}
			if pack := p.of.view.Pack(p.piece.Pack); pack.Encrypted && pack.Key == nil {
				return nil, false
			}
			keys = append(keys, p.pack())
			at = p.next
		}
	}
	return keys, true
}
