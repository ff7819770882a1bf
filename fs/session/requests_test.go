package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func newRequests(t *testing.T) *Requests {
	t.Helper()
	r, err := NewRequests(func([]byte) {})
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	return r
}

// receive puts a request into a slot, as the kernel does.
func receive(r *Requests, unique uint64, size int) RequestSlot {
	s := r.Take()
	copy(s.Buffer(), requestOf(unique, size))
	return s
}

func requestOf(unique uint64, size int) []byte {
	b := bytes.Repeat([]byte{byte(unique)}, size)
	binary.NativeEndian.PutUint32(b, uint32(size))
	binary.NativeEndian.PutUint64(b[8:], unique)
	return b
}

// The next daemon finds each request that was not freed, once, wherever the last one was killed.
func TestRequestsInherited(t *testing.T) {
	r := newRequests(t)
	sizes := map[uint64]int{2: 40, 4: SmallRequest, 6: SmallRequest + 1, 8: 1<<20 + 80, 10: 40}
	for unique, size := range sizes {
		s := r.Shrink(receive(r, unique, size))
		if !bytes.Equal(s.Request(), requestOf(unique, size)) {
			t.Errorf("request %d has changed", unique)
		}
		if s.small != (size <= SmallRequest) {
			t.Errorf("a request of %d bytes is in a small slot: %v", size, s.small)
		}
	}
	r.Free(r.Shrink(receive(r, 12, 40)))
	both := r.Take() // killed in Shrink, before it freed the large slot
	copy(both.Buffer(), requestOf(10, 40))
	for range 2 { // the next daemon may be killed before it has answered anything
		next, err := OpenRequests(r.FD(), func([]byte) {})
		must(t, err)
		var got []uint64
		for _, s := range next.Inherited() {
			unique := binary.NativeEndian.Uint64(s.Buffer()[8:])
			got = append(got, unique)
			if !bytes.Equal(s.Request(), requestOf(unique, sizes[unique])) {
				t.Errorf("request %d has changed", unique)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, []uint64{2, 4, 6, 8, 10}) {
			t.Errorf("left are %d", got)
		}
		must(t, next.Close())
	}
}

// Freed slots are reused with their memory, which is not locked again. Idle slots are released,
// except for a few.
func TestRequestsReuse(t *testing.T) {
	locked := 0
	r, err := NewRequests(func([]byte) { locked++ })
	must(t, err)
	defer func() { must(t, r.Close()) }()
	r.trimming.after = time.Hour // the test calls trim itself
	burst := func() {
		var taken []RequestSlot
		for i := range uint64(3 * keptLarge) {
			taken = append(taken, receive(r, i+1, 1<<20))
		}
		for _, s := range taken {
			r.Free(s)
		}
	}
	memory := func() int64 {
		var st unix.Stat_t
		must(t, unix.Fstat(r.FD(), &st))
		return st.Blocks * 512
	}
	for range 3 {
		burst()
	}
	if n := *r.used(usedLargeAt); n != 3*keptLarge || locked != 3*keptLarge {
		t.Errorf("%d slots were used, and locked %d times", n, locked)
	}
	r.trim() // slots were needed since the first one was freed
	if memory() < int64(2*keptLarge*r.layout.largeSize()) {
		t.Errorf("%d bytes are left, and all were needed", memory())
	}
	r.trim()
	if most := int64((keptLarge + 1) * r.layout.largeSize()); memory() > most {
		t.Errorf("%d bytes of memory are in use, want at most %d", memory(), most)
	}
	burst()
	if locked != 5*keptLarge {
		t.Errorf("locked %d times: a slot without memory has to be locked, and no other", locked)
	}
}

// The next daemon uses no page that the last one has locked: each large slot gets new memory, and
// is locked, before a request is read into it.
func TestRequestsRenewed(t *testing.T) {
	r := newRequests(t)
	free, left := receive(r, 2, 1<<20), receive(r, 4, 1<<20)
	r.Free(free)
	locked := 0
	next, err := OpenRequests(r.FD(), func([]byte) { locked++ })
	must(t, err)
	defer func() { must(t, next.Close()) }()
	next.Free(next.Inherited()[0])
	for _, old := range []RequestSlot{left, free} {
		s := next.Take()
		if s.index != old.index || bytes.Count(s.Buffer(), []byte{0}) != len(s.Buffer()) {
			t.Errorf("slot %d has old memory, or is not slot %d", s.index, old.index)
		}
	}
	if locked != 2 {
		t.Errorf("%d of 2 slots were locked", locked)
	}
}

// If all large slots hold requests, the next one waits.
func TestRequestsWait(t *testing.T) {
	r := newRequests(t)
	var last RequestSlot
	for range largeSlots {
		last = r.Take()
	}
	next := make(chan RequestSlot)
	go func() { next <- r.Take() }()
	select {
	case <-next:
		t.Fatal("there was one more")
	default:
	}
	r.Free(last)
	if s := <-next; s.index != last.index {
		t.Errorf("slot %d, want %d", s.index, last.index)
	}
}

// Memory that is not a valid request area is rejected.
func TestDamagedRequests(t *testing.T) {
	r := newRequests(t)
	*r.used(usedSmallAt) = smallSlots + 1
	for name, fd := range map[string]int{"a wrong count": r.FD(), "a table": smallTable(t).FD()} {
		if _, err := OpenRequests(fd, func([]byte) {}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// With pages of 64 KiB, no large slot unlocks or frees a page of its neighbor. That also applies to the
// buffers of a version that did not align its slots.
func TestLargePages(t *testing.T) {
	const page = 64 << 10
	for layout, least := range map[slotLayout]int{page: 1<<20 + 2*page, fixedLayout: 1<<20 - page} {
		r, err := createRequests(layout, func([]byte) {})
		must(t, err)
		r.pageSize = page
		for i := range uint32(20) {
			own := r.ownPages(i)
			start := cap(r.mem) - cap(own)
			end := start + len(own)
			if start%page != 0 || end%page != 0 || start < layout.largeAt(i) || end > layout.largeAt(i+1) || len(own) < least {
				t.Errorf("layout %d: slot %d at %d owns [%d, %d)", layout, i, layout.largeAt(i), start, end)
			}
		}
		must(t, r.Close())
	}
	if data := slotLayout(page).largeAt(3) + slotLayout(page).largeStart() + 80; data%page != 0 {
		t.Errorf("the data of a WRITE is at %d", data)
	}
	if size := fixedLayout.size(); size != 4096+32<<20+2048*(1<<20+8192) {
		t.Errorf("the buffers of released versions do not have %d bytes", size)
	}
}
