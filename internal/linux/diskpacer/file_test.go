//go:build system

package diskpacer

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// coldFile returns the descriptor of a file on a disk that is not in the page cache.
func coldFile(t *testing.T, content []byte) int {
	f, err := os.Create(filepath.Join(disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })

	fd := int(f.Fd())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	return fd
}

// While the pacer yields, a scan takes a trickle for each uncached block, and no time for cached ones.
func TestScanPacesOnlyTheDisk(t *testing.T) {
	const blocks = 21
	want := make([]byte, blocks*blockSize-1001)
	rand.Read(want)
	size := int64(len(want))
	fd := coldFile(t, want)

	synctest.Test(t, func(t *testing.T) {
		p := New(nil)
		p.throttledUntil = time.Now().Add(time.Hour)
		ctx := p.For(t.Context(), Upload)

		if end, err := Load(ctx, fd, 5, 10, 0); err != nil || end != blockSize {
			t.Fatal(end, err)
		}
		if cached, _ := linux.CachedBytes(fd); cached != blockSize {
			t.Errorf("a small read loaded %d bytes", cached)
		}

		// The last request has four blocks, for which only a further one would wait.
		for _, wantTime := range []time.Duration{(blocks - 4) * trickleInterval, 0} {
			began := time.Now()
			var got bytes.Buffer
			_, err := io.Copy(struct{ io.Writer }{&got}, iotest.HalfReader(Scan(ctx, fd, size)))
			if took := time.Since(began); err != nil || !bytes.Equal(got.Bytes(), want) || took != wantTime {
				t.Errorf("%d bytes in %v, want %v: %v", got.Len(), took, wantTime, err)
			}
		}

		if n, err := NewReader(ctx, fd).ReadAt(make([]byte, mib), size-5); n != 5 || err != io.EOF {
			t.Errorf("a read beyond the end: %d, %v", n, err)
		}
	})
}

// A fast disk gets the kernel's read-ahead, whose pages still count once the pacer has to yield.
func TestKernelReadAheadIsPaced(t *testing.T) {
	const blocks = 17
	want := make([]byte, blocks*blockSize)
	rand.Read(want)
	fd := coldFile(t, want)

	synctest.Test(t, func(t *testing.T) {
		p := New(nil)
		p.window = maxWindow
		p.baselines[reading].add(time.Now(), time.Millisecond)
		r := NewReader(p.For(t.Context(), Upload), fd).(reader)

		got := make([]byte, len(want))
		if _, err := r.ReadAt(got[:blockSize], 0); err != nil {
			t.Fatal(err)
		}
		if left := r.coldBytes(0, blocks*blockSize) / blockSize; left != blocks-1 {
			t.Errorf("the read of one block has requested %d", blocks-left)
		}

		loadBlocks(fd, 0, blocks*blockSize) // as the largest read-ahead would
		p.throttledUntil = time.Now().Add(time.Hour)
		began := time.Now()
		_, err := r.ReadAt(got[blockSize:], blockSize)

		// Each request waits for the blocks of the one before it, and the last one has four.
		const wantTime = (blocks - 4) * trickleInterval
		if took := time.Since(began); err != nil || !bytes.Equal(got, want) || took != wantTime {
			t.Errorf("the rest took %v, want %v: %v", took, wantTime, err)
		}
	})
}

func TestOnlyFastDisksGetKernelReadAhead(t *testing.T) {
	for name, c := range map[string]struct {
		latency time.Duration
		window  window
		want    bool
	}{
		"NVMe":           {200 * time.Microsecond, maxWindow, true},
		"a small volume": {time.Millisecond, MinRequest, false},
		"a distant disk": {25 * time.Millisecond, maxWindow, false},
	} {
		p := New(nil)
		p.window = c.window
		p.baselines[reading].add(time.Now(), c.latency)
		if got := p.isFast(); got != c.want {
			t.Errorf("%s is fast: %t", name, got)
		}
	}
}

// One request of the pacer loads its whole range, however small the requests of the device are.
func TestLoadOnADeviceWithSmallRequests(t *testing.T) {
	f, err := os.Create(filepath.Join(disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd := int(f.Fd())
	var st unix.Stat_t
	_, err = f.Write(make([]byte, 2*mib))
	if err := errors.Join(err, f.Sync(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED), unix.Fstat(fd, &st)); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"max_sectors_kb", "read_ahead_kb"} {
		path := fmt.Sprintf("/sys/dev/block/%d:%d/queue/%s", unix.Major(st.Dev), unix.Minor(st.Dev), name)
		before, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, []byte("64"), 0)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.WriteFile(path, before, 0) }) // a loop device keeps its settings
	}

	reopened, err := os.Open(f.Name()) // a descriptor keeps the read-ahead of its opening
	if err != nil {
		t.Fatal(err)
	}
	defer reopened.Close()
	loadBlocks(int(reopened.Fd()), 0, mib)
	if cached, _ := linux.CachedBytes(fd); cached != mib {
		t.Errorf("%d bytes are cached", cached)
	}
}
