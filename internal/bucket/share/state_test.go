package share

import (
	"bytes"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
)

// key returns a hash that is equal for two worlds with the same possible futures. Ids matter only
// as far as they are equal to each other, and the volumes are interchangeable. What a function does
// after its next call depends on its earlier responses only through the other fields.
func (w *world) key() xxh3.Uint128 {
	var n names
	b := make([]byte, 0, 256)
	order := make([]*replica, len(w.all))
	for i := range w.all {
		order[i] = &w.all[i]
	}
	slices.SortStableFunc(order, func(a, b *replica) int { return bytes.Compare(a.shape, b.shape) })
	for _, r := range order {
		b = append(b, r.shape...)
		b = append(b, n.of(uint64(r.use.upload)), n.of(uint64(r.use.refID)))
		for _, x := range r.except {
			b = append(b, n.of(uint64(x)))
		}
		for i := range r.deletions {
			d := &r.deletions[i]
			b = append(b, n.of(fromHex(string(d.r.Upload[len(folder)+1:]))), n.of(uint64(d.r.RefID)), n.of(d.attempt))
		}
	}
	keys := w.store.Keys()
	for _, r := range order {
		for i := range r.deletions {
			b = n.forgotten(b, &r.deletions[i], keys)
		}
	}
	b = n.keys(b, keys)
	return xxh3.Hash128(append(b, byte(w.crashes)))
}

// changed recomputes the id-independent shape of a volume, and sorts its deletions by their shapes.
func (r *replica) changed() {
	slices.SortStableFunc(r.deletions, func(a, b deletion) int { return bytes.Compare(a.shape(), b.shape()) })
	b := append(make([]byte, 0, 64), '|', byte(r.phase), byte(r.left), byte(len(r.except)), byte(len(r.deletions)), byte(len(r.responses)))
	b = append(b, r.next...)
	for i := range r.deletions {
		b = append(b, r.deletions[i].shape()...)
	}
	if r.alone {
		b = append(b, '!')
	}
	r.shape = b
}

func (d *deletion) shape() []byte {
	return append(append(make([]byte, 0, 16), '/', byte(d.r.at), byte(len(d.r.garbage)), byte(len(d.responses))), d.next...)
}

// forgotten counts the deletion notices that a deletion will remove, or has listed for removal, and
// whose own attempt has been abandoned. The other notices are removed anyway.
func (n *names) forgotten(b []byte, d *deletion, listed []string) []byte {
	count := byte(0)
	see := func(key string) {
		name := key[len(folder)+1:]
		if strings.HasSuffix(name, bucket.NoticeSuffix) && n.known(fromHex(name[17:33])) == 0 && slices.Contains(listed, key) {
			count++
		}
	}
	for _, key := range d.r.garbage {
		see(key)
	}
	if d.r.at == confirm && len(d.responses) > 0 {
		for _, o := range d.responses[0].page.Objects {
			see(o.Key)
		}
	}
	return append(b, count)
}

// names numbers ids from 1, in order of their first appearance.
type names struct {
	ids [64]uint64
	n   byte
}

func (n *names) of(id uint64) byte {
	if id == 0 {
		return 0
	}
	name := n.known(id)
	if name == 0 {
		n.ids[n.n] = id
		n.n++
		name = n.n
	}
	return name
}

func (n *names) known(id uint64) byte { return byte(slices.Index(n.ids[:n.n], id) + 1) }

// keys appends the keys of the folder. It preserves the order of the uploads, which decides which
// upload is adopted.
func (n *names) keys(b []byte, keys []string) []byte {
	b = append(b, '#')
	var related [32]uint16 // references and deletion notices of one upload
	count := 0
	end := func() {
		slices.Sort(related[:count])
		for _, s := range related[:count] {
			b = append(b, byte(s>>8), byte(s))
		}
		count = 0
	}
	last := ""
	for _, key := range keys {
		name := key[len(folder)+1:]
		if strings.HasPrefix(name, bucket.ClaimPrefix) {
			b = append(b, name...)
			continue
		}
		if name[:16] != last {
			end()
			last = name[:16]
			b = append(b, ':', n.of(fromHex(last)))
		}
		if len(name) < 16+1+16 {
			b = append(b, name[17])
			continue
		}
		// ids that no volume knows any more are interchangeable
		related[count] = uint16(name[34])<<8 | uint16(n.known(fromHex(name[17:33])))
		count++
	}
	end()
	return b
}

// fromHex parses hexadecimal digits.
func fromHex(digits string) (id uint64) {
	for _, d := range []byte(digits) {
		d -= '0'
		if d > 9 {
			d -= 'a' - '0' - 10
		}
		id = id<<4 | uint64(d)
	}
	return id
}
