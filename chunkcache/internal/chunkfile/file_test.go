package chunkfile

import (
	"bytes"
	"encoding/hex"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

func sampleHeader() header {
	return header{object: fetch.HashKey("key"), start: 5, length: 3*BlockSize + 1, nonce: 0xfeedface, sums: []uint64{1, 2, 3, 4}}
}

// The header of a chunk file keeps its format, and is rejected if a bit is flipped or it is
// truncated.
func TestHeader(t *testing.T) {
	h := sampleHeader()
	b := h.marshal()
	t.Run("round trip", func(t *testing.T) {
		got, err := parseHeader(b)
		if err != nil || !reflect.DeepEqual(got, h) {
			t.Errorf("%+v %v", got, err)
		}
	})
	t.Run("golden bytes", func(t *testing.T) {
		const want = "5449455246534348020000000010000005000000000000000130000000000000" +
			"2c70e12b7a0646f92279f427c7b38e73cefaedfe000000000000000000000000" +
			"0100000000000000020000000000000003000000000000000400000000000000"
		if got := hex.EncodeToString(b[:96]); got != want {
			t.Errorf("%s\nwant\n%s", got, want)
		}
		if len(b) != 4096 || len(bytes.Trim(b[104:], "\x00")) > 0 {
			t.Errorf("%d bytes, padding %x", len(b), b[104:])
		}
	})
	t.Run("every bit counts", func(t *testing.T) {
		for i := range len(b) * 8 {
			if i > 104*8 && i%101 > 0 {
				continue // a sample of the padding is enough
			}
			c := slices.Clone(b)
			c[i/8] ^= 1 << (i % 8)
			if _, err := parseHeader(c); err == nil {
				t.Fatalf("bit %d of byte %d does not", i%8, i/8)
			}
		}
	})
	for n := range 200 {
		if _, err := parseHeader(b[:n]); err == nil {
			t.Fatalf("%d bytes are accepted", n)
		}
	}
}

func FuzzHeader(f *testing.F) {
	f.Add(sampleHeader().marshal())
	f.Add([]byte(fileMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := parseHeader(b)
		if err == nil && !bytes.Equal(h.marshal(), b) {
			t.Errorf("%x is accepted as %+v", b, h)
		}
		if len(b) < fixedHeader+8 { // with the right checksum it gets further
			return
		}
		c := slices.Clone(b)
		sum := xxh3.Hash(c[:len(c)-8])
		copy(c[len(c)-8:], []byte{byte(sum), byte(sum >> 8), byte(sum >> 16), byte(sum >> 24), byte(sum >> 32), byte(sum >> 40), byte(sum >> 48), byte(sum >> 56)})
		if h, err := parseHeader(c); err == nil && !bytes.Equal(h.marshal(), c) {
			t.Errorf("%x is accepted as %+v", c, h)
		}
	})
}

// The name of a chunk file encodes start, length and nonce, and no other spelling of them is
// accepted.
func TestFileName(t *testing.T) {
	name := ID{Start: 123, End: 456, Nonce: 0xabc}.Name()
	if name != "00000000000000000123_333_0000000000000abc" {
		t.Error(name)
	}
	if start, length, nonce, ok := parseFileName(name); !ok || start != 123 || length != 333 || nonce != 0xabc {
		t.Error(start, length, nonce, ok)
	}
	for _, bad := range []string{
		"", "x", name + ".part", name + "0", "0" + name, strings.ToUpper(name), strings.Replace(name, "333", "0333", 1),
		strings.Replace(name, "333", "0", 1), strings.Replace(name, "333", "-3", 1), strings.Replace(name, "333", "+3", 1),
		strings.Replace(name, "333", "99999999999999", 1), "99999999999999999999_333_0000000000000abc", "09223372036854775807_333_0000000000000abc",
	} {
		if _, _, _, ok := parseFileName(bad); ok {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func FuzzFileName(f *testing.F) {
	f.Add("00000000000000000123_333_0000000000000abc")
	f.Fuzz(func(t *testing.T, name string) {
		start, length, nonce, ok := parseFileName(name)
		if id := (ID{Start: start, End: start + length, Nonce: nonce}); ok && (id.Name() != name || start < 0 || length <= 0) {
			t.Errorf("%q is [%d, +%d) %x", name, start, length, nonce)
		}
	})
}

// Any key gives a directory name of safe characters and legal length, from which the
// key's hash can be read.
func TestDirName(t *testing.T) {
	for key, readable := range map[string]string{
		"tierfs/vol/orders-0/00.log":           "tierfs_vol_orders-0_00.log",
		"../../etc/passwd":                     ".._.._etc_passwd",
		"":                                     "",
		"über\x00/x":                           "_ber__x",
		strings.Repeat("x", 500) + "/last.log": strings.Repeat("x", 151) + "_last.log",
	} {
		name := DirName(fetch.HashKey(key), key)
		if name[33:] != readable || len(name) > 255 {
			t.Errorf("%q: %q", key, name)
		}
		if h, ok := parseDirName(name); !ok || h != fetch.HashKey(key) {
			t.Errorf("%q: %x %v", name, h, ok)
		}
	}
	for _, bad := range []string{"", "x-y", strings.Repeat("0", 32), strings.Repeat("A", 32) + "-x", strings.Repeat("g", 32) + "-x", strings.Repeat("0", 33) + "-x"} {
		if _, ok := parseDirName(bad); ok {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func FuzzDirName(f *testing.F) {
	f.Add("0123456789abcdef0123456789abcdef-key")
	f.Fuzz(func(t *testing.T, name string) {
		h, ok := parseDirName(name)
		if ok && hex.EncodeToString(h[:]) != name[:32] {
			t.Errorf("%q is %x", name, h)
		}
		if n := DirName(fetch.HashKey(name), name); strings.ContainsAny(n, "/\x00") || len(n) > 255 {
			t.Errorf("%q becomes %q", name, n)
		}
	})
}

// The table of access times is read as it was written, and rejected if a bit is flipped or it is
// truncated.
func TestAccessTable(t *testing.T) {
	b := AppendAccess(AppendAccess([]byte(AccessMagic), 7, 100), 8, -5)
	b = sealAccess(b)
	got, err := parseAccess(b)
	if want := (AccessTable{7: 100, 8: -5}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v %v", got, err)
	}
	for i := range len(b) * 8 {
		c := slices.Clone(b)
		c[i/8] ^= 1 << (i % 8)
		if _, err := parseAccess(c); err == nil {
			t.Fatalf("bit %d of byte %d does not count", i%8, i/8)
		}
	}
	for n := range len(b) {
		if _, err := parseAccess(b[:n]); err == nil {
			t.Fatalf("%d bytes are accepted", n)
		}
	}
}

func FuzzAccessTable(f *testing.F) {
	f.Add(sealAccess(AppendAccess([]byte(AccessMagic), 7, 100)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if table, err := parseAccess(b); err == nil && len(table) > len(b)/accessEntrySize {
			t.Errorf("%x has %d records", b, len(table))
		}
		if table, err := parseAccess(sealAccess(append([]byte(AccessMagic), b...))); (err == nil) != (len(b)%accessEntrySize == 0) {
			t.Errorf("%x: %v %v", b, table, err)
		}
	})
}

// A write with O_DIRECT writes every byte correctly for any range, even from misaligned memory. The
// descriptor remains usable as before.
func TestWriteDirect(t *testing.T) {
	memory, err := unix.Mmap(-1, 0, 8*BlockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	_, _ = rand.NewChaCha8([32]byte{}).Read(memory)
	for _, c := range []struct{ from, n, off int }{
		{0, 2 * BlockSize, BlockSize}, {100, 3 * BlockSize, 100}, {100, 50, 100}, {4000, BlockSize, 4000}, {1, 3 * BlockSize, 0},
	} {
		file, err := os.Create(filepath.Join(t.TempDir(), "file"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		want, got := memory[c.from:c.from+c.n], make([]byte, c.n)
		if err = PwriteDirect(int(file.Fd()), want, int64(c.off)); err == nil {
			err = pread(int(file.Fd()), got, int64(c.off))
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%+v: right bytes: %v, %v", c, bytes.Equal(got, want), err)
		}
	}
}

// The broker's user may have made the cache's directory before the first mount.
func TestLinkedChunksAreNotUsed(t *testing.T) {
	path, outside := t.TempDir(), t.TempDir()
	dir, err := os.Open(path)
	err = errors.Join(err, os.Symlink(outside, filepath.Join(path, chunksDir)), os.MkdirAll(filepath.Join(outside, "old", "entry"), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	d := NewDir(int(dir.Fd()), slog.New(slog.DiscardHandler))
	if _, err := d.create("new", "file"); err == nil {
		t.Error("the cache has created a file outside")
	}
	_ = d.Unlink("old", "entry")
	if _, err := os.Stat(filepath.Join(outside, "old", "entry")); err != nil {
		t.Errorf("the cache has removed an entry outside: %v", err)
	}
}
