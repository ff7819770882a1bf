package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// exampleTable returns a table with one entry of each kind at least.
func exampleTable(t testing.TB) *Table {
	t.Helper()
	table := smallTable(t)
	must(t, table.SetInit([]byte("request"), []byte("reply")))
	must(t, table.SetMount("0:42", "name"))
	for _, name := range []string{"a", "b"} {
		in := Inode{Number: table.NextNode(), Handle: fileOf(name), Format: unix.S_IFREG, Lookups: 1}
		_, err := table.AddInode(in)
		must(t, err)
		_, err = table.AddHandle(Open{Number: table.NextHandle(), Node: in.Number, Unique: in.Number})
		must(t, err)
	}
	must(t, table.NoteExchange(Exchange{Unique: 5, Before: [2]linux.Handle{fileOf("a"), fileOf("b")}}))
	return table
}

// A mount keeps the version of its table through all takeovers.
func TestTableOfOlderMount(t *testing.T) {
	for version, want := range map[uint32]error{2: ErrVersion, 3: nil, 4: nil} {
		mem := exampleTable(t).mem.bytes
		binary.NativeEndian.PutUint32(mem[versionAt:], version)
		binary.NativeEndian.PutUint32(mem[sumAt:], headerSum(mem, version))
		if _, err := parseTable(mem); !errors.Is(err, want) {
			t.Errorf("version %d: got %v, want %v", version, err, want)
		}
	}
}

// OpenTable rejects every field value that no daemon writes.
func TestDamagedTable(t *testing.T) {
	const inode, second = slotsAt, slotsAt + inodeSize
	const open, secondOpen = slotsAt + 64*inodeSize, slotsAt + 64*inodeSize + handleSize
	for name, tc := range map[string]struct {
		want error
		harm func(mem []byte)
	}{
		"magic":              {ErrDamaged, func(mem []byte) { mem[0]++ }},
		"version":            {ErrVersion, func(mem []byte) { mem[versionAt] = tableVersion + 1 }},
		"room":               {ErrDamaged, func(mem []byte) { mem[inodesAt]++ }},
		"text":               {ErrDamaged, func(mem []byte) { mem[requestAt+16]++ }},
		"length of a text":   {ErrDamaged, func(mem []byte) { mem[nameAt+7]++ }},
		"last node":          {ErrDamaged, func(mem []byte) { mem[lastNodeAt] = 2 }},
		"last handle":        {ErrDamaged, func(mem []byte) { mem[lastHandleAt] = 1 }},
		"paused":             {ErrDamaged, func(mem []byte) { mem[pausedAt] = 2 }},
		"used":               {ErrDamaged, func(mem []byte) { mem[usedInodesAt] = 65 }},
		"number of an inode": {ErrDamaged, func(mem []byte) { mem[inode]++ }},
		"handle of an inode": {ErrDamaged, func(mem []byte) { mem[inode+32]++ }},
		"behind it":          {ErrDamaged, func(mem []byte) { mem[inode+127]++ }},
		"format":             {ErrDamaged, func(mem []byte) { mem[inode+25]++ }},
		"flags":              {ErrDamaged, func(mem []byte) { mem[inode+18] = 1 }},
		"two of one number":  {ErrDamaged, func(mem []byte) { copy(mem[second:second+inodeSize], mem[inode:]) }},
		"an inode missing":   {ErrDamaged, func(mem []byte) { clear(mem[inode : inode+8]) }},
		"handle's node":      {ErrDamaged, func(mem []byte) { mem[open+8]++ }},
		"two of one handle":  {ErrDamaged, func(mem []byte) { copy(mem[secondOpen:secondOpen+handleSize], mem[open:]) }},
		"exchange":           {ErrDamaged, func(mem []byte) { mem[headerSize+40]++ }},
		"place of an exchange": {ErrDamaged, func(mem []byte) {
			mem[headerSize+16]++
			binary.NativeEndian.PutUint64(mem[headerSize+8:], xxh3.Hash(mem[headerSize+16:headerSize+exchangeSize]))
		}},
		"nothing":             {nil, func([]byte) {}},
		"what never was used": {nil, func(mem []byte) { mem[slotsAt+2*inodeSize] = 7 }},
		"an unused byte":      {nil, func(mem []byte) { mem[200] = 7 }},
	} {
		t.Run(name, func(t *testing.T) {
			mem := alignedCopy(exampleTable(t).mem.bytes)
			tc.harm(mem)
			if _, err := parseTable(mem); !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
		})
	}
	for name, fd := range map[string]int{"nothing": -1, "no memory": 0} {
		if _, err := OpenTable(fd); err == nil {
			t.Errorf("opened %s", name)
		}
	}
	t.Run("not sealed", func(t *testing.T) {
		fd, err := unix.MemfdCreate("test", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
		must(t, err)
		defer unix.Close(fd)
		_, err = unix.Write(fd, exampleTable(t).mem.bytes)
		must(t, err)
		if _, err := OpenTable(fd); !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
	})
}

// alignedCopy returns a copy whose address is aligned for atomic stores.
func alignedCopy(mem []byte) []byte { return append(make([]byte, 0, len(mem)+64<<10), mem...) }

// FuzzTable parses any bytes, and a table with some bytes changed. It reads and changes every table
// that is accepted. patches are offsets (u16), each followed by the byte to put there.
func FuzzTable(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add([]byte{}, []byte{0, 80, 9})
	f.Add([]byte(tableMagic), []byte{9, 0, 1})
	whole := exampleTable(f).mem.bytes
	f.Fuzz(func(t *testing.T, data, patches []byte) {
		for _, mem := range [][]byte{alignedCopy(data), append(alignedCopy(data), whole[min(len(data), len(whole)):]...)} {
			for p := patches; len(p) >= 3; p = p[3:] {
				if at := int(p[0]) | int(p[1])<<8; at < len(mem) {
					mem[at] = p[2]
				}
			}
			table, err := parseTable(mem)
			if err != nil {
				if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
					t.Errorf("got %v", err)
				}
				continue
			}
			before := contentOf(table)
			for s := range table.Inodes() {
				table.SetLookups(s, 4)
			}
			for s := range table.Handles() {
				table.DropHandle(s)
			}
			for s := range table.Inodes() {
				table.DropInode(s)
			}
			if got := contentOf(table); len(got.nodes)+len(got.opens) > 0 || got.device != before.device {
				t.Errorf("left: %+v", got)
			}
			if _, err := parseTable(bytes.Clone(mem)); err != nil && len(mem) >= slotsAt {
				t.Errorf("what it has become: %v", err)
			}
		}
	})
}
