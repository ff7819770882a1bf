package session

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// smallTable returns a table with a small capacity, so that most of its bytes matter to the fuzzer.
func smallTable(t testing.TB) *Table {
	t.Helper()
	table, err := newTable(64, 64)
	must(t, err)
	t.Cleanup(func() { must(t, table.Close()) })
	return table
}

func fileOf(name string) linux.Handle { return linux.Handle{Type: 1, Bytes: name} }

// content is everything that a table contains.
type content struct {
	nodes  []Inode
	opens  []Open
	device string
	name   string
	init   [2]string
	taken  uint64
	paused bool
	starts []Startup
}

func contentOf(t *Table) content {
	c := content{taken: t.Takeovers(), paused: t.Paused(), starts: t.Starts()}
	for _, in := range t.Inodes() {
		c.nodes = append(c.nodes, in)
	}
	for _, o := range t.Handles() {
		c.opens = append(c.opens, o)
	}
	slices.SortFunc(c.nodes, func(a, b Inode) int { return int(a.Number) - int(b.Number) })
	slices.SortFunc(c.opens, func(a, b Open) int { return int(a.Number) - int(b.Number) })
	c.device, c.name = t.Mount()
	request, reply := t.Init()
	c.init = [2]string{string(request), string(reply)}
	return c
}

// The next daemon finds everything that the last one put into the table.
func TestTableOutlivesItsWriter(t *testing.T) {
	first, err := NewTable()
	must(t, err)
	must(t, first.SetInit([]byte("hello"), []byte(strings.Repeat("r", maxTextBytes))))
	must(t, first.SetMount("0:42", "tierfs"))
	first.SetPaused(true)
	first.CountTakeover()
	starts := []Startup{{PID: 7, Born: 70, Until: time.Unix(1, 2)}, {PID: 8, Born: 80}}
	for _, s := range append(starts, Startup{PID: 9, Born: 90}) {
		first.SetStart(s)
	}
	first.DropStart(Startup{PID: 9, Born: 91})
	first.DropStart(Startup{PID: 9, Born: 90})
	a := Inode{Number: first.NextNode(), Handle: fileOf("a"), Format: unix.S_IFREG, Lookups: 1}
	b := Inode{Number: first.NextNode(), Handle: fileOf(strings.Repeat("b", maxHandleBytes)), Format: unix.S_IFDIR, Lookups: 7}
	slotA, err := first.AddInode(a)
	must(t, err)
	slotB, err := first.AddInode(b)
	must(t, err)
	first.SetLookups(slotA, 3)
	first.SetKept(slotA, true)
	first.SetSyncError(slotA, unix.EIO)
	a.Lookups, a.Kept, a.SyncError = 3, true, unix.EIO
	o := Open{Number: first.NextHandle(), Node: b.Number, Flags: unix.O_DIRECTORY, Unique: 12}
	_, err = first.AddHandle(o)
	must(t, err)
	gone, err := first.AddHandle(Open{Number: first.NextHandle(), Node: a.Number, Flags: unix.O_RDWR, Unique: 14})
	must(t, err)
	first.DropHandle(gone)
	swap := Exchange{Unique: 99, Before: [2]linux.Handle{a.Handle, b.Handle}}
	must(t, first.NoteExchange(swap))

	second, err := OpenTable(first.FD())
	must(t, err)
	must(t, first.Close()) // the successor has its own descriptor
	defer func() { must(t, second.Close()) }()
	got := contentOf(second)
	if !slices.Equal(got.nodes, []Inode{a, b}) || !slices.Equal(got.opens, []Open{o}) {
		t.Errorf("got %+v", got)
	}
	if got.device != "0:42" || got.name != "tierfs" || got.init[0] != "hello" || len(got.init[1]) != maxTextBytes {
		t.Errorf("got %+v", got)
	}
	if got.taken != 1 || !got.paused || !slices.Equal(got.starts, starts) {
		t.Errorf("got %+v", got)
	}
	if e, ok := second.ExchangeOf(99); !ok || e != swap {
		t.Errorf("exchange %+v, %v", e, ok)
	}
	if _, ok := second.ExchangeOf(98); ok {
		t.Error("an exchange was found that was never recorded")
	}
	if n, h := second.NextNode(), second.NextHandle(); n != b.Number+1 || h != 3 {
		t.Errorf("numbers %d and %d", n, h)
	}
	second.SetSyncError(slotA, 0)
	second.SetKept(slotA, false)
	second.DropInode(slotB)
	if again, err := second.AddInode(Inode{Number: second.NextNode(), Handle: fileOf("c"), Format: unix.S_IFIFO}); err != nil || again != slotB {
		t.Errorf("slot %d, %v; the free one is %d", again, err, slotB)
	}
	if in, _ := second.inode(slotA); in.Kept || in.SyncError != 0 {
		t.Errorf("got %+v", in)
	}
}

// Entries beyond the capacity are rejected, and the last 64 exchanges are kept.
func TestTableCapacity(t *testing.T) {
	table := smallTable(t)
	for i := range uint32(maxStartups) {
		if !table.SetStart(Startup{PID: i + 1}) {
			t.Errorf("no slot for startup %d", i)
		}
	}
	if table.SetStart(Startup{PID: 100}) || !table.SetStart(Startup{PID: 1, Until: time.Unix(5, 0)}) {
		t.Error("a start too many, or none that is there can be changed")
	}
	if _, err := table.AddInode(Inode{Number: 2, Handle: fileOf(strings.Repeat("x", maxHandleBytes+1)), Format: unix.S_IFREG}); err == nil {
		t.Error("a handle that is too long")
	}
	if err := table.NoteExchange(Exchange{Unique: 1, Before: [2]linux.Handle{fileOf("a"), {}}}); err == nil {
		t.Error("an exchange with nothing")
	}
	if err := table.SetMount(strings.Repeat("x", maxTextBytes+1), ""); err == nil {
		t.Error("a text that is too long")
	}
	for i := range 64 {
		_, err := table.AddInode(Inode{Number: table.NextNode(), Handle: fileOf(string(rune('a' + i))), Format: unix.S_IFREG})
		must(t, err)
		_, err = table.AddHandle(Open{Number: table.NextHandle(), Node: 2})
		must(t, err)
	}
	if _, err := table.AddInode(Inode{Number: table.NextNode(), Handle: fileOf("z"), Format: unix.S_IFREG}); !errors.Is(err, ErrFull) {
		t.Errorf("got %v", err)
	}
	if _, err := table.AddHandle(Open{Number: table.NextHandle(), Node: 2}); !errors.Is(err, ErrFull) {
		t.Errorf("got %v", err)
	}
	for i := range uint64(2 * exchanges) {
		must(t, table.NoteExchange(Exchange{Unique: i + 1, Before: [2]linux.Handle{fileOf("a"), fileOf("b")}}))
	}
	if _, ok := table.ExchangeOf(exchanges); ok {
		t.Error("an exchange too old is still there")
	}
	if _, ok := table.ExchangeOf(exchanges + 1); !ok {
		t.Error("one of the last 64 exchanges is missing")
	}
}

// An exchange that the previous daemon recorded is replaced only when it is the oldest of 64, not
// when the next daemon records its first exchange.
func TestExchangesOfPredecessor(t *testing.T) {
	first := smallTable(t)
	note := func(table *Table, unique uint64) {
		must(t, table.NoteExchange(Exchange{Unique: unique, Before: [2]linux.Handle{fileOf("a"), fileOf("b")}}))
	}
	note(first, 1)
	note(first, 2)
	second, err := OpenTable(first.FD())
	must(t, err)
	defer func() { must(t, second.Close()) }()
	for unique := uint64(3); unique <= exchanges; unique++ {
		note(second, unique)
	}
	for unique := uint64(1); unique <= exchanges; unique++ {
		if _, ok := second.ExchangeOf(unique); !ok {
			t.Errorf("exchange %d is missing", unique)
		}
	}
	note(second, exchanges+1)
	if _, ok := second.ExchangeOf(1); ok {
		t.Error("the oldest is still there")
	}
}

// The next daemon rewrites the same texts, and may be killed at any memory store. The texts are
// never missing.
func TestTextsOfPredecessor(t *testing.T) {
	table := smallTable(t)
	must(t, table.SetMount("0:42", "name"))
	table.mem.stored = func() {
		interrupted, err := parseTable(alignedCopy(table.mem.bytes))
		must(t, err)
		if device, name := interrupted.Mount(); device != "0:42" || name != "name" {
			t.Errorf("%q, %q", device, name)
		}
	}
	must(t, table.SetMount("0:42", "name"))
}

// A table uses memory only for the slots in use, not for its whole capacity.
func TestTableIsSparse(t *testing.T) {
	table, err := NewTable()
	must(t, err)
	defer func() { must(t, table.Close()) }()
	for i := range 10_000 {
		name := []byte{byte(i), byte(i >> 8)}
		in := Inode{Number: table.NextNode(), Handle: fileOf(string(name)), Format: unix.S_IFREG, Lookups: 1}
		_, err := table.AddInode(in)
		must(t, err)
		_, err = table.AddHandle(Open{Number: table.NextHandle(), Node: in.Number})
		must(t, err)
	}
	again, err := OpenTable(table.FD())
	must(t, err)
	defer func() { must(t, again.Close()) }()
	var st unix.Stat_t
	must(t, unix.Fstat(table.FD(), &st))
	if used := st.Blocks * 512; used > 3<<20 {
		t.Errorf("%d bytes", used)
	}
	if err := unix.Ftruncate(table.FD(), 4096); !errors.Is(err, unix.EPERM) {
		t.Errorf("truncate: %v", err)
	}
}

// InitOf reads a table while another process changes it.
func TestInitOf(t *testing.T) {
	table, err := NewTable()
	must(t, err)
	t.Cleanup(func() { must(t, table.Close()) })
	must(t, table.SetInit([]byte("hello"), []byte("yes")))
	// as in the middle of a change: a number above the highest
	_, err = table.AddInode(Inode{Number: table.NextNode() + 1, Handle: linux.Handle{Type: 1, Bytes: "x"}})
	must(t, err)
	request, reply, err := InitOf(table.FD())
	if err != nil || string(request) != "hello" || string(reply) != "yes" {
		t.Errorf("got %q, %q, %v", request, reply, err)
	}
	if _, err := OpenTable(table.FD()); !errors.Is(err, ErrDamaged) {
		t.Errorf("a successor takes it: %v", err)
	}
}
