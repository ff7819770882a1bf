package session

import (
	"testing"
	"time"
	"unsafe"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// The table's binary layout must not change, because different releases take over each other's
// mounts.
func TestLayoutIsReleased(t *testing.T) {
	if word := uint16(1); *(*byte)(unsafe.Pointer(&word)) != 1 {
		t.Skip("the known checksum is of a little-endian machine")
	}
	table := smallTable(t)
	file := func(name string) linux.Handle { return linux.Handle{Type: 0x81, Bytes: name} }
	must(t, table.SetInit([]byte("request"), []byte("reply")))
	must(t, table.SetMount("0:42", "name"))
	table.SetPaused(true)
	table.CountTakeover()
	table.SetStart(Startup{PID: 7, Born: 70, Until: time.Unix(1, 2)})
	for _, name := range []string{"a", "bc"} {
		in := Inode{Number: table.NextNode(), Handle: file(name), Format: unix.S_IFREG, Lookups: 3, Kept: name == "a", SyncError: unix.EIO}
		_, err := table.AddInode(in)
		must(t, err)
		_, err = table.AddHandle(Open{Number: table.NextHandle(), Node: in.Number, Flags: unix.O_RDWR, Unique: 1 << 40})
		must(t, err)
	}
	must(t, table.NoteExchange(Exchange{Unique: 5, Before: [2]linux.Handle{file("a"), file("bc")}}))
	if got := xxh3.Hash(table.mem.bytes); got != 0x844d28e3bd6b8c01 {
		t.Errorf("the layout has changed: checksum %#x", got)
	}
}
