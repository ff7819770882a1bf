//go:build system

package fs

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

const lifeVar = "TIERFS_FS_TEST_LIFE"

// TestLife is the process that TestRebuildAfterKills kills. It takes over from the session table
// that it inherits, and then changes files concurrently until it is killed.
func TestLife(t *testing.T) {
	dir := os.Getenv(lifeVar)
	if dir == "" {
		return
	}
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(t, err)
	memory, err := session.OpenTable(3)
	check(t, err)
	volume, err := volume.Open(context.Background(), volume.Options{Root: root, Takeover: true})
	check(t, err)
	f, err := newFileSystem(context.Background(), complete(Options{
		Root: root, Volume: volume, Table: memory, Keeper: &keptFDs{fds: map[string]int{}},
		Log: slog.New(slog.DiscardHandler), Metrics: metrics.New(prometheus.NewRegistry()).Fuse,
	}))
	check(t, err)
	f.rebuild()
	_, _ = os.Stdout.WriteString("go\n")
	for i := range 3 {
		go func() {
			for {
				churn(f, i, rand.IntN(20))
			}
		}()
	}
	select {}
}

// churn creates, opens, closes, removes and forgets one of a few files.
func churn(f *fileSystem, worker, i int) {
	in := fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID, Unique: rand.Uint64() >> 1}
	name := fmt.Sprintf("%d-%d", worker, i)
	var out fuse.CreateOut
	if !f.Create(nil, &fuse.CreateIn{InHeader: in, Flags: unix.O_RDWR, Mode: 0o600}, name, &out).Ok() {
		return
	}
	if rand.IntN(2) == 0 {
		f.Unlink(nil, &in, name)
	}
	f.inodes.syncFailed(f.inodes.get(out.NodeId), unix.EIO)
	if rand.IntN(2) == 0 { // release and forget in both orders
		f.Forget(out.NodeId, 1)
		f.Release(nil, &fuse.ReleaseIn{Fh: out.Fh})
	} else {
		f.Release(nil, &fuse.ReleaseIn{Fh: out.Fh})
		f.Forget(out.NodeId, 1)
	}
}

// Another daemon can take over at whatever moment the last one was killed.
func TestRebuildAfterKills(t *testing.T) {
	dir := t.TempDir()
	memory, err := session.NewTable()
	check(t, err)
	defer func() { check(t, memory.Close()) }()
	for round := range 15 {
		fd, err := unix.FcntlInt(uintptr(memory.FD()), unix.F_DUPFD_CLOEXEC, 3)
		check(t, err)
		inherited := os.NewFile(uintptr(fd), "table")
		cmd := command(os.Args[0], "-test.run", "^TestLife$")
		cmd.Env = append(os.Environ(), lifeVar+"="+dir)
		passFiles(cmd, inherited)
		out, err := cmd.StdoutPipe()
		check(t, err)
		check(t, cmd.Start())
		b := make([]byte, 1000)
		n, err := out.Read(b)
		if string(b[:n]) != "go\n" || err != nil {
			_ = cmd.Process.Kill()
			t.Fatalf("round %d: the next daemon says %q, %v", round, b[:n], err)
		}
		time.Sleep(time.Duration(rand.IntN(20_000)) * time.Microsecond) // at any moment
		check(t, cmd.Process.Kill())
		_ = cmd.Wait()
		check(t, inherited.Close())
		again, err := session.OpenTable(memory.FD())
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		check(t, again.Close())
	}
	if id := memory.NextNode(); id < 100 {
		t.Errorf("only %d nodes", id)
	}
}
