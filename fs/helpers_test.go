package fs

import (
	"encoding/binary"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// requestBytes returns a request that consists of a header for op and a body.
func requestBytes(op uint32, unique uint64, node uint64, body []byte) []byte {
	m := make([]byte, inHeaderBytes, inHeaderBytes+len(body))
	binary.NativeEndian.PutUint32(m, uint32(inHeaderBytes+len(body)))
	binary.NativeEndian.PutUint32(m[4:], op)
	binary.NativeEndian.PutUint64(m[8:], unique)
	binary.NativeEndian.PutUint64(m[16:], node)
	return append(m, body...)
}

// A scripted file system answers READ and STATFS with functions of the test.
type scripted struct {
	fuse.RawFileSystem
	read   func(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status)
	writev func(in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status)
	statfs func() fuse.Status
	forget func()
}

func (s *scripted) String() string { return "scripted" }
func (s *scripted) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	return s.read(cancel, in, buf)
}
func (s *scripted) Writev(_ <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	return s.writev(in, data)
}
func (s *scripted) StatFs(<-chan struct{}, *fuse.InHeader, *fuse.StatfsOut) fuse.Status {
	return s.statfs()
}
func (s *scripted) Forget(uint64, uint64) { s.forget() }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
