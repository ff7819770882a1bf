//go:build system

package diskpace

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

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// While the pacer yields, a scan takes a trickle for each uncached block, and no time for cached ones.
func TestScanPacesOnlyTheDisk(t *testing.T) {
	const blocks = 21
	want := make([]byte, blocks*blockSize-1001)
	rand.Read(want)
	size := int64(len(want))
	f, err := os.Create(filepath.Join(disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd := int(f.Fd())
	_, err = f.Write(want)
	if err := errors.Join(err, f.Sync(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		p := New(nil)
		p.throttledUntil = time.Now().Add(time.Hour)
		ctx := p.For(t.Context(), Upload)

		if end, err := Load(ctx, fd, 5, 10, 0); err != nil || end != blockSize {
			t.Fatal(end, err)
		}
		if cached, _ := sys.CachedBytes(fd); cached != blockSize {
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
	if cached, _ := sys.CachedBytes(fd); cached != mib {
		t.Errorf("%d bytes are cached", cached)
	}
}
