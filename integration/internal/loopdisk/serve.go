package loopdisk

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Kind is the type of a request.
type Kind int

const (
	// Read reads.
	Read Kind = iota
	// Write writes.
	Write
	// Zero writes zeros.
	Zero
	// Flush makes all completed writes durable.
	Flush
)

// Request is one request of the loop device.
type Request struct {
	Kind           Kind
	Offset, Length int64  // of the image, in bytes
	Data           []byte // the data of a Write; valid only until the request completes
}

// Hook handles a request. It either calls work, which applies the request to the image, or returns
// an error. It is called concurrently.
type Hook func(r Request, work func() error) error

const (
	imageFile = "image"
	imageNode = 2
	blockSize = 4096 // of the image's attributes
)

// Serve serves an image as the one file of a file system at view, calls ready when that is mounted,
// and returns when it is unmounted.
func Serve(image *os.File, view string, do Hook, ready func()) error {
	return serve(image, view, do, ready, false)
}

// serve implements Serve. If queued is set, the loop device sends all of its requests at once.
func serve(image *os.File, view string, do Hook, ready func(), queued bool) error {
	info, err := image.Stat()
	if err != nil {
		return err
	}
	s := &served{RawFileSystem: fuse.NewDefaultRawFileSystem(), image: image, size: uint64(info.Size()), do: do}
	options := &fuse.MountOptions{DirectMount: true, MaxWrite: 1 << 20, FsName: "tierfs-test-disk", Name: "tierfs-test-disk"}
	if queued {
		options.MaxBackground = 256
		options.ExtraCapabilities = fuse.CAP_ASYNC_DIO
	}
	server, err := fuse.NewServer(s, view, options)
	if err != nil {
		return err
	}
	ready()
	server.Serve()
	return nil
}

// served is the file system.
type served struct {
	fuse.RawFileSystem
	image *os.File
	size  uint64
	do    Hook
}

// handle handles a request.
func (s *served) handle(r Request, work func() error) fuse.Status {
	err := s.do(r, work)
	var errno unix.Errno
	switch {
	case err == nil:
		return fuse.OK
	case errors.As(err, &errno):
		return fuse.Status(errno)
	}
	fmt.Fprintln(os.Stderr, "disk:", err)
	return fuse.EIO
}

// Lookup finds the image.
func (s *served) Lookup(_ <-chan struct{}, _ *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if name != imageFile {
		return fuse.ENOENT
	}
	out.NodeId = imageNode
	out.SetEntryTimeout(1 << 40)
	out.SetAttrTimeout(1 << 40)
	s.attr(imageNode, &out.Attr)
	return fuse.OK
}

// GetAttr gives the size of the image, which never changes.
func (s *served) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.SetTimeout(1 << 40)
	s.attr(in.NodeId, &out.Attr)
	return fuse.OK
}

func (s *served) attr(node uint64, out *fuse.Attr) {
	*out = fuse.Attr{Ino: node, Mode: fuse.S_IFDIR | 0o700, Nlink: 2}
	if node == imageNode {
		*out = fuse.Attr{Ino: node, Mode: fuse.S_IFREG | 0o600, Nlink: 1, Size: s.size, Blocks: s.size / 512, Blksize: blockSize}
	}
}

// Open disables the page cache, so that every request of the loop device reaches the server.
func (s *served) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	return fuse.OK
}

// Read reads the newest state.
func (s *served) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	n := 0
	status := s.handle(Request{Kind: Read, Offset: int64(in.Offset), Length: int64(len(buf))}, func() (err error) {
		if n, err = s.image.ReadAt(buf, int64(in.Offset)); err == io.EOF {
			err = nil
		}
		return err
	})
	return fuse.ReadResultData(buf[:n]), status
}

// Write changes the state.
func (s *served) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	r := Request{Kind: Write, Offset: int64(in.Offset), Length: int64(len(data)), Data: data}
	return uint32(len(data)), s.handle(r, func() error { return r.Apply(s.image) })
}

// Fallocate writes zeros, which is all that a loop device asks for.
func (s *served) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if in.Mode&(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_ZERO_RANGE) == 0 || in.Mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
		return fuse.Status(unix.EOPNOTSUPP)
	}
	r := Request{Kind: Zero, Offset: int64(in.Offset), Length: int64(in.Length)}
	return s.handle(r, func() error { return r.Apply(s.image) })
}

// Fsync is the disk's flush.
func (s *served) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status {
	return s.handle(Request{Kind: Flush}, func() error { return nil })
}

// Flush is called when a descriptor is closed, and guarantees nothing.
func (s *served) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.OK }

// Apply applies the request to image if the request modifies data.
func (r Request) Apply(image *os.File) (err error) {
	switch r.Kind {
	case Write:
		_, err = image.WriteAt(r.Data, r.Offset)
	case Zero:
		err = unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, r.Offset, r.Length)
	}
	return err
}
