package accident

import (
	"cmp"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// An action is what root does to each path of a target, with the file operations of the usual programs.
type action struct {
	name string
	on   kind
	do   func(s *shell)
}

// needsRoot reports whether the daemon needs a privilege to continue after the action.
func (a *action) needsRoot() bool { return a.name == "chmod" || a.name == "chown" }

// These are positions in a record batch.
const (
	baseOffsetEnd = 8
	lengthEnd     = 12
	epochEnd      = 16
	inFirstRecord = 70
	inFirstValue  = 100
)

var actions = []*action{
	{"truncate to 0", file, func(s *shell) { s.truncate(0) }},
	{"truncate inside a batch", file, func(s *shell) { s.truncate(s.wrap(s.batch + s.batchSize/2)) }},
	{"truncate between batches", file, func(s *shell) { s.truncate(cmp.Or(s.batch, s.lastBatch)) }},
	{"extend with zeros", file, func(s *shell) { s.truncate(s.info.Size + 5000) }},
	{"redirect into it", file, func(s *shell) { s.write(s.path, []byte("done\n")) }},
	{"append", file, func(s *shell) { s.append([]byte("done\n")) }},
	{"append a segment", file, func(s *shell) { s.append(s.sibling) }},
	{"overwrite a part", file, func(s *shell) { s.put(s.batch+inFirstRecord, text(s.batchSize/2)) }},
	{"overwrite with zeros", file, func(s *shell) { s.put(0, make([]byte, s.info.Size)) }},
	{"overwrite with the same bytes", file, func(s *shell) { s.put(0, s.read(s.path)) }},
	{"punch a hole", file, func(s *shell) { s.punchHole(s.batch+inFirstRecord, 4096) }},
	{"flip a bit of a record", file, func(s *shell) { s.flip(s.batch+inFirstValue, 4) }},
	{"flip a bit and restore the mtime", file, func(s *shell) {
		s.flip(s.batch+inFirstValue, 4)
		s.run(func() error { return s.files.SetModTime(s.path, s.info.ModTime) })
	}},
	{"flip a bit of a base offset", file, func(s *shell) { s.flip(s.batch+baseOffsetEnd-1, 2) }},
	{"flip a bit of the last base offset", file, func(s *shell) { s.flip(s.lastBatch+baseOffsetEnd-2, 1) }},
	{"flip a bit of a leader epoch", file, func(s *shell) { s.flip(s.batch+epochEnd-1, 8) }},
	{"flip a bit of a batch length", file, func(s *shell) { s.flip(s.batch+lengthEnd-1, 16) }},
	{"encrypt in place", file, func(s *shell) { s.put(0, encrypt(s.read(s.path))) }},

	{"copytruncate", file, func(s *shell) {
		s.write(s.path+".1", s.read(s.path))
		s.write(s.path, nil)
	}},
	{"rename and create", file, func(s *shell) {
		s.move(s.path, s.path+".1")
		s.write(s.path, nil)
		s.run(func() error { return s.files.Chown(s.path, kafkasim.Ordinary().User) })
	}},
	{"cp a segment over it", file, func(s *shell) { s.write(s.path, s.sibling) }},
	{"cp another partition's segment over it", file, func(s *shell) { s.write(s.path, s.twin) }},
	{"cp a copy over it", file, func(s *shell) { s.write(s.path, s.read(s.path)) }},
	{"mv text over it", file, func(s *shell) { s.replace(text(3000)) }},
	{"mv a segment over it", file, func(s *shell) { s.replace(s.sibling) }},
	{"mv a copy over it", file, func(s *shell) {
		s.run(func() error { return s.files.CopyAll(s.path, s.path+".new") })
		s.move(s.path+".new", s.path)
	}},
	{"sed -i", file, (*shell).sed},
	{"gzip", file, func(s *shell) { s.convert(s.path, s.path+".gz", compress(s.read(s.path))) }},
	{"gzip and gunzip", file, func(s *shell) {
		content := s.read(s.path)
		s.convert(s.path, s.path+".gz", compress(content))
		s.convert(s.path+".gz", s.path, content)
	}},
	{"encrypt and rename", file, func(s *shell) {
		s.put(0, encrypt(s.read(s.path)))
		s.move(s.path, s.path+".locked")
	}},
	{"encrypt to a new file", file, func(s *shell) {
		s.write(s.path+".locked", encrypt(s.read(s.path)))
		s.remove(s.path)
	}},
	{"shred and remove", file, (*shell).shred},
	{"hard link and write", file, func(s *shell) {
		s.link()
		s.path += ".link"
		s.put(s.batch+inFirstRecord, text(200))
	}},
	{"hard link", file, (*shell).link},

	{"rm", file | directory, func(s *shell) { s.remove(s.path) }},
	{"rename", file | directory, func(s *shell) { s.move(s.path, s.path+".bak") }},
	{"rename and back", file | directory, func(s *shell) {
		s.move(s.path, s.path+".bak")
		s.move(s.path+".bak", s.path)
	}},
	{"mv out", file | directory, func(s *shell) { s.move(s.path, s.outside(s.path)) }},
	{"mv out and back", file | directory, func(s *shell) {
		s.move(s.path, s.outside(s.path))
		s.move(s.outside(s.path), s.path)
	}},
	{"symlink in its place", file | directory, func(s *shell) {
		s.move(s.path, s.outside(s.path))
		s.run(func() error { return s.files.Symlink(s.outside(s.path), s.path) })
	}},
	{"mkdir in its place", file | directory, func(s *shell) {
		s.remove(s.path)
		s.mkdir(s.path)
	}},
	{"chmod", file | directory | root, func(s *shell) {
		s.find(func(path string, _ vfs.Info) error { return s.files.Chmod(path, 0) })
	}},
	{"chown", file | directory | root, func(s *shell) {
		s.find(func(path string, _ vfs.Info) error { return s.files.Chown(path, vfs.User{UID: 1, GID: 1}) })
	}},
	{"touch", file | directory | root, func(s *shell) {
		s.find(func(path string, _ vfs.Info) error { return s.files.SetModTime(path, time.Unix(1e9, 0)) })
	}},

	{"rm its content", directory | root, func(s *shell) { s.forEntries("[^.]*", s.files.RemoveAll) }},
	{"find -delete", directory | root, func(s *shell) { s.forEntries("*", s.files.RemoveAll) }},
	{"mv its content out", directory | root, func(s *shell) {
		s.forEntries("[^.]*", func(path string) error { return s.files.Move(path, s.outside(path)) })
	}},
	{"delete its *.log", directory | root, func(s *shell) {
		s.findFiles("*.log", s.files.Remove)
	}},
	{"truncate its files", directory | root, func(s *shell) {
		s.findFiles("*", func(path string) error { return s.files.Truncate(path, 0) })
	}},
	{"mkdir in it", directory | root, func(s *shell) { s.mkdir(s.path + "/lost+found") }},
}

// strike runs the accident on a node.
func (w *world) strike(n *node, a *accident) {
	paths := a.target.paths(n, a)
	if len(paths) == 0 {
		w.t.Fatalf("%s: the target does not exist", w.plan)
	}

	for _, path := range paths {
		w.step("%s: %s %s", n.name, a.action.name, path)
		s := w.newShell(n, a, path)
		a.action.do(s)
		if s.err == nil {
			continue
		}

		// An action on the whole directory races with the broker's checkpoints, or meets a packed .tierfs.
		mayFail := a.target.kind == root || a.target.name == ".tierfs"
		if !mayFail {
			w.report(refused, "%v", s.err)
		}
		w.step("%v", s.err)
	}
}
