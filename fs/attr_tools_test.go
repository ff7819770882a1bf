//go:build system

package fs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// inEachWriteMode runs a test on a tiered mount with and without the write-back cache.
func inEachWriteMode(t *testing.T, test func(*testing.T, *tieredMount)) {
	for name, writeback := range map[string]bool{"through": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			test(t, tieredTest(t, func(c *mountConfig) { c.writeback = writeback }))
		})
	}
}

// uploadOnly uploads a segment of the only partition, and leaves it local.
func (m *tieredMount) uploadOnly(i int) {
	m.t.Helper()
	m.waitReleased()
	p := m.volume.Table.Partitions()[0]
	check(m.t, m.upload(m.t.Context(), p, p.Segments()[i]))
}

// tar --sparse does not read a file that has no blocks, but archives it as one hole.
func TestSparseArchive(t *testing.T) {
	inEachWriteMode(t, func(t *testing.T, m *tieredMount) {
		const size = 100_000
		evicted, uploaded, active := segmentPath(0), segmentPath(1000), segmentPath(2000)
		want := map[string][]byte{evicted: pattern(size, 0), uploaded: pattern(size, 1), active: pattern(size, 2), "t-0/index": pattern(size, 3)}
		create := func(name string) *os.File {
			f, err := os.Create(m.path(name))
			check(t, err)
			t.Cleanup(func() { check(t, f.Close()) })
			return f
		}

		m.fill(1, size)
		m.tierOut()
		check(t, os.WriteFile(m.path(uploaded), want[uploaded], 0o644))
		check(t, os.WriteFile(m.path(active), nil, 0o644))
		m.uploadOnly(1)

		// The process starts first, because its exec would close, and thereby flush, the open files.
		out := t.TempDir()
		tar := command("/bin/sh", "-c", `read -r line; tar --sparse -cf - -C "$0" t-0 | tar -xf - -C "$1"`, m.mnt, out)
		begin, err := tar.StdinPipe()
		check(t, err)
		check(t, tar.Start())

		// The kernel caches the attributes of both files while their data is only in its dirty pages.
		index := create("t-0/index")
		check(t, index.Truncate(size))
		mapped, err := unix.Mmap(int(index.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, mapShared)
		check(t, err)
		defer func() { check(t, unix.Munmap(mapped)) }()
		copy(mapped, want["t-0/index"])
		_, err = create(active).Write(want[active])
		check(t, err)

		check(t, begin.Close())
		check(t, tar.Wait())
		for name, data := range want {
			got, err := os.ReadFile(filepath.Join(out, name))
			check(t, err)
			if !bytes.Equal(got, data) {
				t.Errorf("the archive has other bytes in %s", name)
			}
		}
	})
}

// Incremental backups select files by their ctime. Every change of a segment must therefore advance
// it for good, and an eviction must not.
func TestCtimeShowsChanges(t *testing.T) {
	name := segmentPath(0)
	changes := map[string]func(m *tieredMount){
		"chmod":    func(m *tieredMount) { m.sh("chmod 600 " + name) },
		"chown":    func(m *tieredMount) { m.sh("chown 12 " + name) },
		"mtime":    func(m *tieredMount) { m.sh("touch -c -m -d 2001-01-01 " + name) },
		"setxattr": func(m *tieredMount) { check(m.t, unix.Setxattr(m.path(name), "user.a", []byte("b"), 0)) },
		"rename":   func(m *tieredMount) { m.sh("mv " + name + " t-0/x && mv t-0/x " + name) },
		"link":     func(m *tieredMount) { m.sh("ln " + name + " t-0/x && rm t-0/x") },
		// Kafka's log cleaner gives its result the mtime of the original.
		"replaced": func(m *tieredMount) {
			m.sh("echo cleaned >t-0/x && touch -r " + name + " t-0/x && mv t-0/x " + name)
		},
	}
	states := map[string]func(m *tieredMount){
		"local":    func(*tieredMount) {},
		"uploaded": func(m *tieredMount) { m.uploadOnly(0) },
		"evicted":  func(m *tieredMount) { m.tierOut() },
	}
	for change, apply := range changes {
		for state, reach := range states {
			t.Run(change+"/"+state, func(t *testing.T) {
				inEachWriteMode(t, func(t *testing.T, m *tieredMount) {
					m.fill(1, 1000)
					reach(m)
					backup := m.nextFileTime()

					apply(m)
					m.waitReleased()
					m.tierOut()
					m.restart() // the kernel forgets its own timestamps

					if got := stat(t, m.path(name)).Ctim; got.Nano() < backup {
						t.Errorf("the ctime is %d ns before the change", backup-got.Nano())
					}
				})
			})
		}
	}
}

func TestEvictionKeepsCtime(t *testing.T) {
	inEachWriteMode(t, func(t *testing.T, m *tieredMount) {
		m.fill(2, 1000)
		m.sh("chmod 600 " + segmentPath(1000))
		m.uploadOnly(0)
		m.uploadOnly(1)
		m.restart()
		written, changed := stat(t, m.path(segmentPath(0))), stat(t, m.path(segmentPath(1000)))
		if written.Ctim != written.Mtim {
			t.Errorf("a segment that was only written has the ctime %v and the mtime %v", written.Ctim, written.Mtim)
		}

		m.nextFileTime()
		if n := m.tierOut(); n != 2 {
			t.Fatalf("evicted %d segments", n)
		}
		m.restart()

		for name, before := range map[string]unix.Stat_t{segmentPath(0): written, segmentPath(1000): changed} {
			if got := stat(t, m.path(name)).Ctim; got != before.Ctim {
				t.Errorf("%s: the ctime has changed from %v to %v", name, before.Ctim, got)
			}
			if size, err := unix.Listxattr(m.path(name), nil); size != 0 || err != nil {
				t.Errorf("%s has %d bytes of extended attribute names, %v", name, size, err)
			}
		}
	})
}

// nextFileTime waits for the next tick of the clock that stamps files, and returns it in nanoseconds.
func (m *tieredMount) nextFileTime() int64 {
	var began, now unix.Timespec
	check(m.t, unix.ClockGettime(unix.CLOCK_REALTIME, &began))
	wait.Eventually(m.t, "the coarse clock advances", func() bool {
		check(m.t, unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now))
		return now.Nano() > began.Nano()
	})
	return now.Nano()
}
