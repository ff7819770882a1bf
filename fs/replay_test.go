//go:build system

package fs

import (
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/volume"
)

// A replayOp is a request that changes names. half creates the backing state that a kill in the
// middle may leave. done is the expected final state.
type replayOp struct {
	prepare func(l *daemonChain)
	do      func(l *daemonChain, in fuse.InHeader) fuse.Status
	halves  []func(l *daemonChain)
	done    func(l *daemonChain)
}

func isNew(mode, uid, gid uint32, name string) func(l *daemonChain) {
	return func(l *daemonChain) {
		l.t.Helper()
		st := stat(l.t, l.at(name))
		if st.Mode != mode || st.Uid != uid || st.Gid != gid {
			l.t.Errorf("%s: mode %o of %d:%d", name, st.Mode, st.Uid, st.Gid)
		}
	}
}

func replayOps() map[string]replayOp {
	create := func(flags uint32) func(l *daemonChain, in fuse.InHeader) fuse.Status {
		return func(l *daemonChain, in fuse.InHeader) fuse.Status {
			var out fuse.CreateOut
			code := l.f.Create(nil, &fuse.CreateIn{InHeader: in, Flags: flags | unix.O_CREAT | unix.O_RDWR, Mode: unix.S_IFREG | 0o640}, "new", &out)
			if code.Ok() && (out.Uid != 7 || out.Mode != unix.S_IFREG|0o640 || l.f.inodes.get(out.NodeId) == nil || l.f.handles.get(out.Fh) == nil) {
				l.t.Errorf("the reply is %+v", out)
			}
			return code
		}
	}
	file := func(l *daemonChain) { l.write("new", "") }
	entry := func(do func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status) func(l *daemonChain, in fuse.InHeader) fuse.Status {
		return func(l *daemonChain, in fuse.InHeader) fuse.Status {
			var out fuse.EntryOut
			code := do(l, in, &out)
			if code.Ok() && l.f.inodes.get(out.NodeId) == nil {
				l.t.Errorf("the reply is %+v", out)
			}
			return code
		}
	}
	rename := func(flags uint32) func(l *daemonChain, in fuse.InHeader) fuse.Status {
		return func(l *daemonChain, in fuse.InHeader) fuse.Status {
			return l.f.Rename(nil, &fuse.RenameIn{InHeader: in, Newdir: fuse.FUSE_ROOT_ID, Flags: flags}, "a", "b")
		}
	}
	ab := func(l *daemonChain) { l.write("a", "a"); l.write("b", "b") }
	a := func(l *daemonChain) { l.write("a", "a") }
	content := func(name, want string) func(l *daemonChain) {
		return func(l *daemonChain) {
			if got, err := os.ReadFile(l.at(name)); string(got) != want || err != nil {
				l.t.Errorf("%s: %q, %v", name, got, err)
			}
		}
	}
	return map[string]replayOp{
		"create":      {nil, create(0), []func(*daemonChain){file}, isNew(unix.S_IFREG|0o640, 7, 8, "new")},
		"create excl": {nil, create(unix.O_EXCL), []func(*daemonChain){file}, isNew(unix.S_IFREG|0o640, 7, 8, "new")},
		"mkdir": {nil, entry(func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status {
			return l.f.Mkdir(nil, &fuse.MkdirIn{InHeader: in, Mode: 0o750}, "new", out)
		}), []func(*daemonChain){func(l *daemonChain) { check(l.t, os.Mkdir(l.at("new"), 0o700)) }}, isNew(unix.S_IFDIR|0o750, 7, 8, "new")},
		"symlink": {nil, entry(func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status {
			return l.f.Symlink(nil, &in, "target", "new", out)
		}), []func(*daemonChain){func(l *daemonChain) { check(l.t, os.Symlink("target", l.at("new"))) }}, isNew(unix.S_IFLNK|0o777, 7, 8, "new")},
		"mknod": {nil, entry(func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status {
			return l.f.Mknod(nil, &fuse.MknodIn{InHeader: in, Mode: unix.S_IFREG | 0o604}, "new", out)
		}), []func(*daemonChain){file}, isNew(unix.S_IFREG|0o604, 7, 8, "new")},
		"mkfifo": {nil, entry(func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status {
			return l.f.Mknod(nil, &fuse.MknodIn{InHeader: in, Mode: unix.S_IFIFO | 0o604}, "new", out)
		}), []func(*daemonChain){func(l *daemonChain) { check(l.t, unix.Mkfifo(l.at("new"), 0o600)) }}, isNew(unix.S_IFIFO|0o604, 7, 8, "new")},
		"link": {a, entry(func(l *daemonChain, in fuse.InHeader, out *fuse.EntryOut) fuse.Status {
			return l.f.Link(nil, &fuse.LinkIn{InHeader: in, Oldnodeid: l.lookup("a").NodeId}, "new", out)
		}), []func(*daemonChain){func(l *daemonChain) { check(l.t, os.Link(l.at("a"), l.at("new"))) }}, content("new", "a")},
		"unlink": {a, func(l *daemonChain, in fuse.InHeader) fuse.Status { return l.f.Unlink(nil, &in, "a") },
			[]func(*daemonChain){func(l *daemonChain) { check(l.t, os.Remove(l.at("a"))) }}, func(l *daemonChain) { l.want() }},
		"rmdir": {func(l *daemonChain) { check(l.t, os.Mkdir(l.at("a"), 0o700)) },
			func(l *daemonChain, in fuse.InHeader) fuse.Status { return l.f.Rmdir(nil, &in, "a") },
			[]func(*daemonChain){func(l *daemonChain) { check(l.t, os.Remove(l.at("a"))) }}, func(l *daemonChain) { l.want() }},
		"rename":    {a, rename(0), nil, content("b", "a")},
		"replace":   {ab, rename(0), nil, content("b", "a")},
		"noreplace": {a, rename(unix.RENAME_NOREPLACE), nil, content("b", "a")},
		"exchange":  {ab, rename(unix.RENAME_EXCHANGE), nil, content("a", "b")},
		"rename dir": {func(l *daemonChain) {
			check(l.t, os.MkdirAll(l.at("a/x"), 0o700))
			check(l.t, os.Mkdir(l.at("b"), 0o700))
		},
			rename(0), nil, func(l *daemonChain) { check(l.t, unix.Access(l.at("b/x"), 0)) }},
	}
}

// A replayed request succeeds whether it was executed completely, partly or not at all before. A
// request that is not flagged as a replay fails if its work is already done.
func TestReplayed(t *testing.T) {
	for name, op := range replayOps() {
		begin := func(t *testing.T) (*daemonChain, fuse.InHeader) {
			l := newDaemonChain(t, volume.Options{})
			if op.prepare != nil {
				op.prepare(l)
			}
			return l, l.request(fuse.FUSE_ROOT_ID)
		}
		again := func(l *daemonChain, in fuse.InHeader) {
			l.t.Helper()
			l.takeOver()
			in.Unique |= fusedev.ReplayedBit
			nodes, handles := l.f.inodes.size(), l.f.handles.size()
			l.ok("repeated", op.do(l, in))
			op.done(l)
			if (handles > 0 && l.f.handles.size() != handles) || (nodes > 2 && l.f.inodes.size() != nodes) {
				l.t.Errorf("%d handles, %d before; %d inodes, %d before", l.f.handles.size(), handles, l.f.inodes.size(), nodes)
			}
		}
		t.Run(name+"/not at all", func(t *testing.T) {
			l, in := begin(t)
			again(l, in)
		})
		t.Run(name+"/in full", func(t *testing.T) {
			l, in := begin(t)
			l.ok("first", op.do(l, in))
			again(l, in)
			again(l, in) // the next daemon dies before its answer too
			if name == "exchange" || name == "create" {
				return
			}
			if code := op.do(l, l.request(fuse.FUSE_ROOT_ID)); code.Ok() && name != "replace" {
				t.Error("a new request that finds its work done is treated as a replayed request")
			}
		})
		for _, half := range op.halves {
			t.Run(name+"/in part", func(t *testing.T) {
				l, in := begin(t)
				half(l)
				again(l, in)
			})
		}
	}
}

// A replayed request fails if another request has created the name that it finds.
func TestReplayedNotDone(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	l.write("full", "something")
	check(t, os.Mkdir(l.at("dir"), 0o700))
	l.takeOver()
	in := l.request(fuse.FUSE_ROOT_ID)
	in.Unique |= fusedev.ReplayedBit
	var entry fuse.EntryOut
	var created fuse.CreateOut
	for what, code := range map[string]fuse.Status{
		"mkdir over a file":           l.f.Mkdir(nil, &fuse.MkdirIn{InHeader: in}, "a", &entry),
		"symlink over a file":         l.f.Symlink(nil, &in, "x", "a", &entry),
		"mknod over a directory":      l.f.Mknod(nil, &fuse.MknodIn{InHeader: in, Mode: unix.S_IFREG}, "dir", &entry),
		"mkfifo over a file":          l.f.Mknod(nil, &fuse.MknodIn{InHeader: in, Mode: unix.S_IFIFO}, "a", &entry),
		"link over another":           l.f.Link(nil, &fuse.LinkIn{InHeader: in, Oldnodeid: l.lookup("a").NodeId}, "full", &entry),
		"create excl. of a directory": l.f.Create(nil, &fuse.CreateIn{InHeader: in, Flags: unix.O_EXCL}, "dir", &created),
	} {
		if errno := unix.Errno(code); errno != unix.EEXIST {
			t.Errorf("%s: %v", what, code)
		}
	}
	if code := l.f.Rename(nil, &fuse.RenameIn{InHeader: in, Newdir: fuse.FUSE_ROOT_ID}, "nothing", "neither"); code != fuse.ENOENT {
		t.Errorf("rename of nothing: %v", code)
	}
	before := stat(t, l.at("full"))
	l.ok("create", l.f.Create(nil, &fuse.CreateIn{InHeader: in, Flags: unix.O_RDWR, Mode: 0o777}, "full", &created))
	if st := stat(t, l.at("full")); st.Mode != before.Mode || st.Uid != before.Uid {
		t.Errorf("a file that was there is given to another: mode %o, owner %d", st.Mode, st.Uid)
	}
}

// A SETXATTR or REMOVEXATTR that is replayed after a takeover succeeds again, where a new request
// would fail.
func TestReplayedXAttr(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "")
	node := l.lookup("a").NodeId
	set := fuse.SetXAttrIn{InHeader: l.request(node), Flags: unix.XATTR_CREATE}
	l.ok("setxattr", l.f.SetXAttr(nil, &set, "user.x", []byte("value")))
	l.takeOver()
	set.Unique |= fusedev.ReplayedBit
	l.ok("repeated setxattr", l.f.SetXAttr(nil, &set, "user.x", []byte("value")))
	wantErrno(t, "of another value", unix.Errno(l.f.SetXAttr(nil, &set, "user.x", []byte("other"))), unix.EEXIST)
	set.Unique = 2
	wantErrno(t, "a new one", unix.Errno(l.f.SetXAttr(nil, &set, "user.x", []byte("value"))), unix.EEXIST)

	remove := l.request(node)
	l.ok("removexattr", l.f.RemoveXAttr(nil, &remove, "user.x"))
	l.takeOver()
	wantErrno(t, "a new one", unix.Errno(l.f.RemoveXAttr(nil, &remove, "user.x")), unix.ENODATA)
	remove.Unique |= fusedev.ReplayedBit
	l.ok("repeated removexattr", l.f.RemoveXAttr(nil, &remove, "user.x"))
}

// A replayed open gets the handle that its first execution created, but only once.
func TestReplayedOpen(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node := l.lookup("a").NodeId
	var first, dir, tmp fuse.OpenOut
	var created fuse.CreateOut
	open := fuse.OpenIn{InHeader: l.request(node), Flags: unix.O_RDWR}
	l.ok("open", l.f.Open(nil, &open, &first))
	opendir := fuse.OpenIn{InHeader: l.request(fuse.FUSE_ROOT_ID)}
	l.ok("opendir", l.f.OpenDir(nil, &opendir, &dir))
	tmpfile := fuse.CreateIn{InHeader: l.request(fuse.FUSE_ROOT_ID), Flags: unix.O_RDWR, Mode: 0o600}
	l.ok("tmpfile", l.f.Tmpfile(nil, &tmpfile, &created))
	tmp = created.OpenOut
	l.takeOver()
	for _, in := range []*fuse.InHeader{&open.InHeader, &opendir.InHeader, &tmpfile.InHeader} {
		in.Unique |= fusedev.ReplayedBit
	}
	var out fuse.OpenOut
	l.ok("open", l.f.Open(nil, &open, &out))
	if out != first {
		t.Errorf("open: %+v, want %+v", out, first)
	}
	l.ok("opendir", l.f.OpenDir(nil, &opendir, &out))
	if out != dir {
		t.Errorf("opendir: %+v, want %+v", out, dir)
	}
	node = created.NodeId
	l.ok("tmpfile", l.f.Tmpfile(nil, &tmpfile, &created))
	if created.OpenOut != tmp || created.NodeId != node {
		t.Errorf("tmpfile: %+v, want %+v", created.OpenOut, tmp)
	}
	if n := l.f.handles.size(); n != 3 {
		t.Errorf("%d handles", n)
	}
	l.ok("open", l.f.Open(nil, &open, &out))
	if out == first {
		t.Error("the same handle a second time")
	}
	release := fuse.ReleaseIn{InHeader: l.request(l.lookup("a").NodeId), Fh: first.Fh}
	l.f.Release(nil, &release)
	l.takeOver()
	release.Unique |= fusedev.ReplayedBit
	l.f.Release(nil, &release)
	if n := l.f.handles.size(); n != 3 {
		t.Errorf("%d handles", n)
	}
}

// The error of an fsync survives a takeover, but eventually expires.
func TestReplayedFsync(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.write("a", "a")
	node, fh := l.open("a", unix.O_RDWR)
	in := fuse.FsyncIn{InHeader: l.request(node), Fh: fh}
	o := l.f.handles.get(fh)
	check(t, unix.Close(o.fd))
	var err error
	o.fd, err = unix.Open(l.at("a"), unix.O_PATH|unix.O_CLOEXEC, 0) // fsync fails on this descriptor
	check(t, err)
	wantErrno(t, "first", unix.Errno(l.f.Fsync(nil, &in)), unix.EBADF)
	l.takeOver()
	in.Unique |= fusedev.ReplayedBit
	wantErrno(t, "repeated", unix.Errno(l.f.Fsync(nil, &in)), unix.EBADF)
	next := fuse.FsyncIn{InHeader: l.request(node), Fh: fh}
	l.ok("the next", l.f.Fsync(nil, &next))
	wantErrno(t, "the repeated one behind it", unix.Errno(l.f.Fsync(nil, &in)), unix.EBADF)
	failed := l.f.inodes.syncErrors[l.f.inodes.get(node)]
	failed.since = failed.since.Add(-2 * syncErrorTTL)
	l.ok("one much later", l.f.Fsync(nil, &next))
	l.ok("repeated", l.f.Fsync(nil, &in))
	l.takeOver()
	l.ok("repeated", l.f.Fsync(nil, &in))
}
