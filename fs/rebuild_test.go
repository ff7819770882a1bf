//go:build system

package fs

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/volume"
)

// After a takeover, handles and inode numbers remain valid, including those of unlinked inodes.
func TestRebuild(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	for _, name := range []string{"stays", "unlinked", "replaced", "moved", "new"} {
		l.write(name, name)
	}
	check(t, os.Mkdir(l.at("dir"), 0o700))
	check(t, os.Symlink("x", l.at("symlink")))
	fhs, nodes := map[string]uint64{}, map[string]uint64{}
	for _, name := range []string{"stays", "unlinked", "replaced", "moved"} {
		nodes[name], fhs[name] = l.open(name, unix.O_RDWR)
	}
	dir, link := l.lookup("dir").NodeId, l.lookup("symlink").NodeId
	var opened fuse.OpenOut
	l.ok("opendir", l.f.OpenDir(nil, &fuse.OpenIn{InHeader: l.request(dir)}, &opened))
	root := l.request(fuse.FUSE_ROOT_ID)
	l.ok("unlink", l.f.Unlink(nil, &root, "unlinked"))
	l.ok("rename", l.f.Rename(nil, &fuse.RenameIn{InHeader: l.request(1), Newdir: 1}, "new", "replaced"))
	l.ok("rename", l.f.Rename(nil, &fuse.RenameIn{InHeader: l.request(1), Newdir: 1}, "moved", "elsewhere"))
	l.ok("rmdir", l.f.Rmdir(nil, &root, "dir"))
	for range 3 {
		l.takeOver()
		for name, fh := range fhs {
			if got, code := l.read(fh); got != name || !code.Ok() {
				t.Errorf("%s: %q, %v", name, got, code)
			}
			_, code := l.f.Write(nil, &fuse.WriteIn{InHeader: l.request(nodes[name]), Fh: fh}, []byte(name))
			l.ok("write", code)
		}
		target, code := l.f.Readlink(nil, &fuse.InHeader{NodeId: link})
		if string(target) != "x" || !code.Ok() {
			t.Errorf("readlink: %q, %v", target, code)
		}
		var out fuse.AttrOut
		l.ok("getattr", l.f.GetAttr(nil, &fuse.GetAttrIn{InHeader: l.request(dir)}, &out))
		if (out.Nlink != 0 && out.Nlink != 2) || out.Mode&unix.S_IFMT != unix.S_IFDIR {
			t.Errorf("the removed directory: %+v", out.Attr)
		}
		list := fuse.NewDirEntryList(make([]byte, 4096), 0)
		if code := l.f.ReadDir(nil, &fuse.ReadIn{Fh: opened.Fh}, list); code != fuse.ENOENT { // as on any file system
			t.Errorf("readdir: %v", code)
		}
	}
	if len(l.kept.names()) != 3 {
		t.Errorf("kept: %v", l.kept.names())
	}
	if e := l.lookup("elsewhere"); e.NodeId != nodes["moved"] {
		t.Errorf("node %d, was %d", e.NodeId, nodes["moved"])
	}
	l.write("another", "")
	if id := l.lookup("another").NodeId; slices.Contains([]uint64{dir, link, nodes["unlinked"], nodes["stays"]}, id) {
		t.Errorf("number %d is given twice", id)
	}
	l.f.Forget(nodes["unlinked"], 1)
	l.release(fhs["unlinked"])
	if l.f.inodes.get(nodes["unlinked"]) != nil || slices.Contains(l.kept.names(), unlinkedName(nodes["unlinked"])) {
		t.Error("not forgotten with its last handle")
	}
}

// The kernel sends a WRITE and then the file's mtime, and the WRITE is replayed after a takeover.
// The replay must not change the backing file's mtime. Without the write-back cache, each WRITE
// changes it.
func TestTimeOutlivesTakeover(t *testing.T) {
	sent := unix.Timespec{Sec: 1000, Nsec: 7}
	for name, tc := range map[string]struct{ writeback, late bool }{
		"writeback": {true, false}, "through": {false, false}, "opened late": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newDaemonChain(t, volume.Options{})
			l.f.writeback.enabled = tc.writeback
			l.write("a", "")
			node, fh := l.open("a", unix.O_RDWR)
			set := fuse.SetAttrIn{SetAttrInCommon: fuse.SetAttrInCommon{
				InHeader: l.request(node), Valid: fuse.FATTR_MTIME, Mtime: uint64(sent.Sec), Mtimensec: uint32(sent.Nsec),
			}}
			l.ok("setattr", l.f.SetAttr(nil, &set, new(fuse.AttrOut)))
			restore := func() {}
			if tc.late {
				l.rebuilding = func() { restore = noDescriptors(t) }
			}
			l.takeOver()
			restore()
			l.f.writeback.enabled = tc.writeback
			in := fuse.WriteIn{InHeader: l.request(node), Fh: fh, WriteFlags: fuse.WRITE_CACHE}
			in.Unique |= fusedev.ReplayedBit
			_, code := l.f.Write(nil, &in, []byte("data"))
			l.ok("write", code)
			if got := stat(t, l.at("a")).Mtim; (got == sent) != tc.writeback {
				t.Errorf("the backing file has %v, the kernel has sent %v", got, sent)
			}
		})
	}
}

// When an unlinked file is opened, the supervisor gets its descriptor.
func TestUnlinkedDescriptorStoredOnOpen(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node := l.lookup("a").NodeId
	root := l.request(fuse.FUSE_ROOT_ID)
	l.ok("unlink", l.f.Unlink(nil, &root, "a"))
	if len(l.kept.fds) > 0 {
		t.Error("kept without a handle")
	}
	var out fuse.OpenOut
	l.ok("open", l.f.Open(nil, &fuse.OpenIn{InHeader: l.request(node)}, &out))
	l.takeOver()
	if got, code := l.read(out.Fh); got != "a" || !code.Ok() {
		t.Errorf("%q, %v", got, code)
	}
	if l.kept.puts != 1 {
		t.Errorf("put %d times", l.kept.puts)
	}
}

// If a name was not removed after all, the same daemon or the next one drops the descriptor that
// the supervisor got for it.
func TestNeedlessStoredDescriptorIsDropped(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	check(t, os.MkdirAll(l.at("dir/sub"), 0o700))
	var out fuse.OpenOut
	l.ok("opendir", l.f.OpenDir(nil, &fuse.OpenIn{InHeader: l.request(l.lookup("dir").NodeId)}, &out))
	root := l.request(fuse.FUSE_ROOT_ID)
	wantErrno(t, "rmdir", unix.Errno(l.f.Rmdir(nil, &root, "dir")), unix.ENOTEMPTY)
	if l.kept.puts != 1 || len(l.kept.fds) > 0 {
		t.Errorf("put %d times, kept %v", l.kept.puts, l.kept.names())
	}
	check(t, l.kept.Put("unlinked.4711", l.root)) // as if the daemon had died after this
	l.takeOver()
	if len(l.kept.fds) > 0 {
		t.Errorf("kept %v", l.kept.names())
	}
}

// A handle that cannot be opened again answers EIO, and can be released.
func TestLostHandle(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node, fh := l.open("a", unix.O_RDWR)
	check(t, os.Remove(l.at("a"))) // in the backing directory, so that the inode is not pinned
	l.takeOver()
	if _, code := l.read(fh); code != fuse.EIO {
		t.Errorf("read: %v", code)
	}
	if code := l.f.Fsync(nil, &fuse.FsyncIn{InHeader: l.request(node), Fh: fh}); code != fuse.EIO {
		t.Errorf("fsync: %v", code)
	}
	if code := l.f.Flush(nil, &fuse.FlushIn{Fh: fh}); code != fuse.EIO {
		t.Errorf("flush: %v", code)
	}
	var out fuse.AttrOut
	if code := l.f.GetAttr(nil, &fuse.GetAttrIn{InHeader: l.request(node)}, &out); code != fuse.Status(unix.ESTALE) {
		t.Errorf("getattr: %v", code)
	}
	if n := strings.Count(l.logged.String(), "stale file handle"); n != 3 { // once for each EIO
		t.Errorf("logged %d times", n)
	}
	l.takeOver()
	l.release(fh)
	l.f.Forget(node, 1)
	if l.f.handles.size() != 0 || l.f.inodes.size() != 1 {
		t.Errorf("%d handles, %d inodes", l.f.handles.size(), l.f.inodes.size())
	}
}

// If the next daemon has too few descriptors at first, handles and unlinked files are opened later.
func TestRebuildWithoutDescriptors(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	fhs, nodes := map[string]uint64{}, map[string]uint64{}
	for _, name := range []string{"00000000000000000000.log", "unlinked"} {
		l.write(name, name)
		nodes[name], fhs[name] = l.open(name, unix.O_RDWR)
	}
	root := l.request(fuse.FUSE_ROOT_ID)
	l.ok("unlink", l.f.Unlink(nil, &root, "unlinked"))
	created, in := fuse.CreateOut{}, fuse.CreateIn{InHeader: l.request(1), Flags: unix.O_RDWR, Mode: 0o600}
	l.ok("create", l.f.Create(nil, &in, "00000000000000000001.log", &created))
	var restore func()
	l.rebuilding = func() { restore = noDescriptors(t) }
	l.takeOver()
	back := make(chan struct{})
	go func() { // the first request waits until there are descriptors
		defer close(back)
		time.Sleep(20 * time.Millisecond)
		restore()
	}()
	for name, fh := range fhs {
		if got, code := l.read(fh); got != name || !code.Ok() {
			t.Errorf("%s: %q, %v", name, got, code)
		}
		_, code := l.f.Write(nil, &fuse.WriteIn{InHeader: l.request(nodes[name]), Fh: fh}, []byte(name))
		l.ok("write", code)
	}
	<-back
	in.Unique |= fusedev.ReplayedBit
	again := fuse.CreateOut{}
	l.ok("create", l.f.Create(nil, &in, "00000000000000000001.log", &again))
	if again.Fh != created.Fh {
		t.Errorf("handle %d, was %d", again.Fh, created.Fh)
	}
	if n := strings.Count(l.logged.String(), "cannot reopen an open file"); n != 3 {
		t.Errorf("logged %d times", n)
	}
}

// noDescriptors makes every open in this process fail until restore is called.
func noDescriptors(t *testing.T) (restore func()) {
	t.Helper()
	var was unix.Rlimit
	check(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &was))
	check(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: was.Max}))
	restore = func() { check(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &was)) }
	t.Cleanup(restore)
	return restore
}

// probeRound runs one round of probeInexact at the time now, with a kernel that has only the known
// inodes. It returns the numbers of the probed nodes.
func (l *daemonChain) probeRound(now time.Time, known ...uint64) (probed []uint64) {
	for _, n := range l.f.inodes.dueForProbe(now) {
		l.f.inodes.probe(n, now, func(node uint64) fuse.Status {
			probed = append(probed, node)
			if slices.Contains(known, node) {
				return fuse.OK
			}
			return fuse.ENOENT
		})
	}
	slices.Sort(probed)
	return probed
}

// After a takeover, nodes that the kernel has forgotten are dropped. Those that it knows, or has
// looked up since, stay.
func TestInexactLookups(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	ids := map[string]uint64{}
	for _, name := range []string{"known", "forgotten", "again", "open"} {
		l.write(name, name)
		ids[name] = l.lookup(name).NodeId
	}
	_, fh := l.open("open", unix.O_RDWR)
	root := l.request(fuse.FUSE_ROOT_ID)
	l.ok("unlink", l.f.Unlink(nil, &root, "open"))
	now := time.Now()
	if probed := l.probeRound(now.Add(lookupSettleTime)); len(probed) > 0 {
		t.Errorf("probed %v before any takeover", probed)
	}
	l.takeOver()
	l.lookup("again")
	probed := l.probeRound(now, ids["known"])
	if want := []uint64{ids["known"], ids["forgotten"], ids["open"]}; !slices.Equal(probed, want) {
		t.Errorf("probed %v, want %v", probed, want)
	}
	for name, want := range map[string]bool{"known": true, "forgotten": false, "again": true, "open": true} {
		if got := l.f.inodes.get(ids[name]) != nil; got != want {
			t.Errorf("%s: known %v, want %v", name, got, want)
		}
	}
	now = time.Now().Add(2 * lookupSettleTime)
	l.release(fh)
	if probed := l.probeRound(now, ids["again"]); !slices.Equal(probed, []uint64{ids["again"], ids["open"]}) {
		t.Errorf("probed %v", probed)
	}
	if len(l.kept.fds) > 0 {
		t.Errorf("kept %v", l.kept.names())
	}
	l.f.Forget(ids["again"], 1) // one of two lookups: the other one was not answered
	if probed := l.probeRound(now); !slices.Equal(probed, []uint64{ids["again"]}) {
		t.Errorf("probed %v", probed)
	}
	if n := l.f.inodes.size(); n != 2 {
		t.Errorf("%d inodes", n)
	}
	l.takeOver()
	if n := l.f.inodes.size(); n != 2 {
		t.Errorf("%d inodes", n)
	}
}

// A node that is looked up during its probe is not dropped.
func TestInexactRace(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	id := l.lookup("a").NodeId
	l.takeOver()
	n := l.f.inodes.get(id)
	l.f.inodes.probe(n, time.Now(), func(uint64) fuse.Status {
		l.lookup("a")
		return fuse.ENOENT
	})
	if l.f.inodes.get(id) != n {
		t.Error("dropped")
	}
	l.f.inodes.probe(n, time.Now().Add(2*lookupSettleTime), func(uint64) fuse.Status { return fuse.ENODEV })
	if l.f.inodes.get(id) != n || l.f.inodes.toProbe != 1 {
		t.Error("dropped, or not probed again, after an inconclusive response")
	}
}

// probeInexact returns when it is told to quit, so that its goroutine does not outlive the
// server.
func TestProbeInexactStops(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		l.f.inodes.probeInexact(quit, func(uint64) fuse.Status { return fuse.OK })
	}()
	close(quit)
	<-ended
}

// If a daemon was killed between the last FORGET of an inode and the release of its slot, the next
// daemon finishes the cleanup.
func TestRebuildAfterPartialRelease(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node, fh := l.open("a", unix.O_RDWR)
	root := l.request(fuse.FUSE_ROOT_ID)
	l.ok("unlink", l.f.Unlink(nil, &root, "a"))
	n := l.f.inodes.get(node)
	l.memory.DropHandle(l.f.handles.get(fh).slot)
	l.memory.SetLookups(n.slot, 0)
	l.takeOver()
	if l.f.inodes.size() != 1 || len(l.kept.fds) > 0 {
		t.Errorf("%d inodes, kept %v", l.f.inodes.size(), l.kept.names())
	}
}

// The kernel may forget an inode before it releases the last handle.
func TestForgottenBeforeReleased(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node, fh := l.open("a", 0)
	l.f.Forget(node, 1)
	l.takeOver()
	if got, code := l.read(fh); got != "a" || !code.Ok() {
		t.Errorf("%q, %v", got, code)
	}
	l.release(fh)
	if l.f.inodes.size() != 1 {
		t.Errorf("%d inodes", l.f.inodes.size())
	}
}
