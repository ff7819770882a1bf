//go:build system

package coldread

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// readerOf makes the test binary read files with one method and verify them. Its arguments are the
// method, a seed, and pairs of a file and its reference copy.
const readerOf = "TIERFS_TEST_READER"

// readMethods of reading a whole file. Each returns what it read.
var readMethods = map[string]func(f *os.File, size int, r *rand.Rand) ([]byte, error){
	"read":            readForward,
	"pread":           preadAnywhere,
	"mmap":            readMapped,
	"sendfile":        sendThrough,
	"direct":          readDirect,
	"copy_file_range": copyRange,
	"splice":          spliceThrough,
	"backward":        preadBackward,
}

func runReader(args []string) {
	seed, err := strconv.ParseUint(args[1], 10, 64)
	way := readMethods[args[0]]
	for pair := args[2:]; len(pair) >= 2 && err == nil; pair = pair[2:] {
		err = compareFiles(pair[0], pair[1], args[0] == "direct", func(f *os.File, size int) ([]byte, error) {
			return way(f, size, rand.New(rand.NewPCG(seed, 0)))
		})
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s, seed %d: %v\n", args[0], seed, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func compareFiles(path, truth string, direct bool, read func(f *os.File, size int) ([]byte, error)) error {
	want, err := os.ReadFile(truth)
	if err != nil {
		return err
	}
	flags := os.O_RDONLY
	if direct {
		flags |= unix.O_DIRECT
	}
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	got, err := read(f, len(want))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if !bytes.Equal(got, want) {
		at := 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		return fmt.Errorf("%s: %d bytes of %d, and others from %d on", path, len(got), len(want), at)
	}
	return nil
}

func readForward(f *os.File, _ int, r *rand.Rand) (all []byte, err error) {
	for {
		p := make([]byte, 1+r.IntN(300_000))
		n, err := f.Read(p)
		all = append(all, p[:n]...)
		if err == io.EOF {
			return all, nil
		}
		if err != nil {
			return all, err
		}
	}
}

// readFull reads len(p) bytes in one call. The file must be long enough.
func readFull(f *os.File, p []byte, off int) error {
	n, err := unix.Pread(int(f.Fd()), p, int64(off))
	if err == nil && n != len(p) {
		err = fmt.Errorf("%d bytes of %d at %d", n, len(p), off)
	}
	return err
}

func preadAnywhere(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	all := make([]byte, size)
	step := 1 + r.IntN(200_000)
	for _, i := range r.Perm((size + step - 1) / step) {
		if err := readFull(f, all[i*step:min(size, (i+1)*step)], i*step); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func preadBackward(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	all := make([]byte, size)
	for end := size; end > 0; {
		start := max(0, end-1-r.IntN(100_000))
		if err := readFull(f, all[start:end], start); err != nil {
			return nil, err
		}
		end = start
	}
	return all, nil
}

func readMapped(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	all := make([]byte, size)
	for _, page := range r.Perm((size + 4095) / 4096) {
		copy(all[page*4096:min(size, (page+1)*4096)], m[page*4096:])
	}
	return all, unix.Munmap(m)
}

// aligned returns page-aligned memory.
func aligned(size int) []byte {
	b := make([]byte, size+4096)
	shift := int(-uintptr(unsafe.Pointer(&b[0])) & 4095)
	return b[shift : shift+size]
}

// readDirect reads with direct I/O, which needs block-aligned offsets and lengths.
func readDirect(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	buf := aligned(1 << 20)
	all := make([]byte, 0, size)
	for len(all) < size {
		p := buf[:4096*(1+r.IntN(255))]
		n, err := unix.Pread(int(f.Fd()), p, int64(len(all)))
		if err != nil || n == 0 {
			return all, fmt.Errorf("%d bytes at %d: %w", n, len(all), err)
		}
		all = append(all, p[:n]...)
		if len(all)%4096 != 0 && len(all) < size {
			return all, fmt.Errorf("a read ended at %d of %d", len(all), size)
		}
	}
	return all, nil
}

// through reads what move brings into a socket, piece by piece.
func through(size int, r *rand.Rand, move func(to, off, n int) (int, error)) ([]byte, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	from, to := os.NewFile(uintptr(pair[0]), "from"), os.NewFile(uintptr(pair[1]), "to")
	defer from.Close()
	sent := make(chan error, 1)
	go func() {
		off := 0
		for off < size {
			n, err := move(int(to.Fd()), off, min(size-off, 1+r.IntN(150_000)))
			if err != nil || n == 0 {
				sent <- fmt.Errorf("%d bytes at %d: %w", n, off, err)
				_ = to.Close()
				return
			}
			off += n
		}
		sent <- to.Close()
	}()
	all, err := io.ReadAll(from)
	return all, errors.Join(err, <-sent)
}

func sendThrough(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	return through(size, r, func(to, off, n int) (int, error) {
		at := int64(off)
		return unix.Sendfile(to, int(f.Fd()), &at, n)
	})
}

func spliceThrough(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return nil, err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	return through(size, r, func(to, off, n int) (int, error) {
		at := int64(off)
		got, err := unix.Splice(int(f.Fd()), &at, pipe[1], nil, min(n, 60_000), 0)
		for rest := got; rest > 0 && err == nil; {
			var m int64
			m, err = unix.Splice(pipe[0], nil, to, nil, int(rest), 0)
			rest -= m
		}
		return int(got), err
	})
}

func copyRange(f *os.File, size int, r *rand.Rand) ([]byte, error) {
	to, err := os.CreateTemp(filepath.Dir(filepath.Dir(f.Name())), "copied") // on the same mount, or the kernel refuses
	if err != nil {
		return nil, err
	}
	defer to.Close()
	defer os.Remove(to.Name())
	for off := int64(0); off < int64(size); {
		n, err := unix.CopyFileRange(int(f.Fd()), &off, int(to.Fd()), nil, min(size-int(off), 1+r.IntN(900_000)), 0)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("%d bytes at %d: %w", n, off, err)
		}
	}
	return os.ReadFile(to.Name())
}

// referenceCopies are the paths of a topic's segments, each followed by that of a copy.
func referenceCopies(p *fixture.Plain, topic string) (files []string) {
	p.T.Helper()
	truth := p.T.TempDir()
	for _, name := range p.SegmentsIn(topic) {
		copied := filepath.Join(truth, filepath.Base(name))
		p.Must(os.WriteFile(copied, p.Logs[name], 0o600))
		files = append(files, p.View(name), copied)
	}
	return files
}

// dropPages drops files from the page cache.
func dropPages(p *fixture.Plain, files []string) {
	p.T.Helper()
	for i := 0; i < len(files); i += 2 {
		p.Must(rig.DropFile(files[i]))
	}
}

// bootOf makes the test binary simulate a broker's startup. Its arguments are segments, each
// followed by a reference copy.
const bootOf = "TIERFS_TEST_BOOT"

// runBoot opens all segments for writing, as brokers do that append to existing files, and then
// reads each segment completely.
func runBoot(args []string) {
	var open []*os.File // kept open until the process exits
	for i := 0; i < len(args); i += 2 {
		f, err := os.OpenFile(args[i], os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		open = append(open, f)
	}
	args = append([]string{"read", fmt.Sprint(len(open))}, args...)
	runReader(args)
}
