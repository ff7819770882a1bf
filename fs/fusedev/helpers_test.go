package fusedev

import (
	"log/slog"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// testOptions returns the options of a device for raw, whose mount requests the given features.
func testOptions(raw fuse.RawFileSystem, features uint64) Options {
	log := slog.New(slog.DiscardHandler)
	mount := &fuse.MountOptions{
		MaxWrite: MaxRequest, ExtraCapabilities: features, PanicHandler: CrashOnPanic,
		Logger: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	return Options{Protocol: fuse.NewProtocolServer(raw, mount), Log: log}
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
