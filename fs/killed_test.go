//go:build system

package fs

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
)

// kills returns how many servers TestKilledServers kills in each mode. Each takes about 15 ms of
// CPU time.
func kills() int {
	if os.Getenv("TIERFS_SOAK") != "" {
		return 2000
	}
	return 150
}

// rewriting is the child that writes until its standard input is closed.
const rewriting = "rewrite a file"

func rewriteChild(args []string) error {
	stop := make(chan struct{})
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		close(stop)
	}()
	return rewrite(args[0], stop)
}

// rewrite writes again and again over the same few pages of a file, and compares what is read.
func rewrite(path string, stop <-chan struct{}) error {
	const page, pages = 4096, 4
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	want, got := make([]byte, pages*page), make([]byte, pages*page)
	random := rand.New(rand.NewPCG(1, 0))
	for i := 0; ; i++ {
		select {
		case <-stop:
			return unix.Fsync(fd)
		default:
		}
		at := random.IntN(pages) * page
		part := want[at : at+page]
		copy(part, pattern(page, byte(i)))
		if n, err := unix.Pwrite(fd, part, int64(at)); n != page {
			return fmt.Errorf("write %d: %d bytes, %w", i, n, err)
		}
		if i < pages*8 || i%3 > 0 { // some writes follow each other without anything between them
			continue
		}
		if err := errors.Join(unix.Fsync(fd), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)); err != nil {
			return fmt.Errorf("sync after write %d: %w", i, err)
		}
		n, err := unix.Pread(fd, got, 0)
		if err != nil {
			return fmt.Errorf("read after write %d: %w", i, err)
		}
		if !bytes.Equal(got[:n], want[:n]) {
			return fmt.Errorf("after write %d the file has wrong bytes", i)
		}
	}
}

// selfKilling is the child that serves one file until it kills itself.
const selfKilling = "serve until killed"

func selfKillingChild(args []string) error {
	writeback, survives := args[0] == "true", args[1] == "true"
	raw := &oneFile{RawFileSystem: fuse.NewDefaultRawFileSystem(), back: 5}
	opt := Options{Writeback: writeback, Log: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	options := fusedev.Options{Protocol: fuse.NewProtocolServer(raw, mountOptions(opt)), Log: opt.Log}
	if !survives {
		raw.die, options.BeforeReply, options.AfterReply = die, die, die
	}
	d := fusedev.New(3, options)
	err := d.OpenSlots(func(lock func([]byte)) (*session.Requests, error) { return session.OpenRequests(4, lock) })
	if err != nil {
		return err
	}
	const initial = "/proc/self/fd/6"
	request, err := os.ReadFile(initial)
	if err == nil && len(request) == 0 {
		err = d.HandleInit(func(request, _ []byte) error { return os.WriteFile(initial, request, 0o600) })
	} else if err == nil {
		_, err = d.InitReply(request)
	}
	if err != nil {
		return err
	}
	left, err := d.FindUnanswered()
	if err != nil {
		return err
	}
	d.Resume(left, func() {})
	<-d.Ended()
	return nil
}

// die kills this process in one of 25 calls. Sometimes it sleeps first, so that other threads make
// progress.
func die(uint32) {
	if rand.N(25) > 0 {
		return
	}
	if rand.N(2) == 0 {
		time.Sleep(time.Millisecond)
	}
	_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
}

// oneFile is a file system with one file.
type oneFile struct {
	fuse.RawFileSystem
	back int
	die  func(uint32)
}

func (f *oneFile) attr(node uint64, a *fuse.Attr) {
	*a = fuse.Attr{Ino: node, Mode: unix.S_IFDIR | 0o755, Nlink: 1, Blksize: 4096}
	if node != fuse.FUSE_ROOT_ID {
		var st unix.Stat_t
		_ = unix.Fstat(f.back, &st)
		a.Mode, a.Size = unix.S_IFREG|0o644, uint64(st.Size)
	}
}

func (f *oneFile) Lookup(_ <-chan struct{}, _ *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if name != "file" {
		return fuse.ENOENT
	}
	out.NodeId, out.AttrValid, out.EntryValid = 2, 3600, 3600
	f.attr(2, &out.Attr)
	return fuse.OK
}

func (f *oneFile) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.AttrValid = 3600
	f.attr(in.NodeId, &out.Attr)
	return fuse.OK
}

func (f *oneFile) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	f.attr(in.NodeId, &out.Attr)
	return fuse.OK
}

func (f *oneFile) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

func (f *oneFile) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	n, err := unix.Pread(f.back, buf, int64(in.Offset))
	return fusedev.InPlace(max(n, 0)), fuse.Status(errnoOf(err))
}

func (f *oneFile) Writev(_ <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	p := bytes.Join(data, nil)
	half := len(p) / 2
	_, err := unix.Pwrite(f.back, p[:half], int64(in.Offset))
	if f.die != nil {
		const opWrite = 16
		f.die(opWrite)
	}
	if err == nil {
		_, err = unix.Pwrite(f.back, p[half:], int64(in.Offset)+int64(half))
	}
	return in.Size, fuse.Status(errnoOf(err))
}

func (f *oneFile) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status { return fuse.OK }
func (f *oneFile) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.OK }
