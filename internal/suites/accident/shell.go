package accident

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// shell has the steps of the actions on one path. Like `sh -e`, it does nothing after a failure.
type shell struct {
	files vfs.Files
	err   error

	path string
	info vfs.Info // before the action
	out  string   // a directory outside of the log directory

	batchSize        int64
	batch, lastBatch int64  // the positions of a drawn batch and of the last one, if the file were a segment
	sibling          []byte // another segment of the same partition
	twin             []byte // the segment of another partition that has the same offsets and the same size
}

func (w *world) newShell(n *node, a *accident, path string) *shell {
	s := &shell{
		files: w.files, path: path,
		out:       w.mkdir(n.name + "/log-out"), // the operator finds it next to the log directory
		batchSize: int64(len(w.logs[victim].batches[0].data)),
		sibling:   w.logs[victim].segment(baseOffset((a.segment + 1) % lastSealed)),
		twin:      w.logs[bystander].segment(baseOffset(a.segment)),
	}
	s.info, s.err = w.files.Lstat(path)
	s.batch = s.wrap(int64(a.choice/8%batchesPerSegment) * s.batchSize)
	s.lastBatch = max(s.info.Size-s.batchSize, 0)
	return s
}

func (s *shell) run(step func() error) {
	if s.err == nil {
		s.err = step()
	}
}

// wrap wraps a position around the size of the file.
func (s *shell) wrap(position int64) int64 { return position % max(s.info.Size, 1) }

// outside returns where a file is after a move out of the log directory.
func (s *shell) outside(path string) string { return filepath.Join(s.out, filepath.Base(path)) }

func (s *shell) read(path string) (data []byte) {
	s.run(func() (err error) {
		data, err = s.files.ReadFile(path)
		return err
	})
	return data
}

func (s *shell) write(path string, data []byte) {
	s.run(func() error { return s.files.WriteFile(path, data) })
}

func (s *shell) append(data []byte)   { s.run(func() error { return s.files.Append(s.path, data) }) }
func (s *shell) truncate(size int64)  { s.run(func() error { return s.files.Truncate(s.path, size) }) }
func (s *shell) link()                { s.run(func() error { return s.files.Link(s.path, s.path+".link") }) }
func (s *shell) mkdir(path string)    { s.run(func() error { return s.files.Mkdir(path) }) }
func (s *shell) move(from, to string) { s.run(func() error { return s.files.Move(from, to) }) }
func (s *shell) remove(path string)   { s.run(func() error { return s.files.RemoveAll(path) }) }

// change opens the file for writing, without truncating it.
func (s *shell) change(use func(vfs.File) error) {
	s.run(func() error { return s.files.With(s.path, os.O_WRONLY, use) })
}

// put is `dd conv=notrunc`.
func (s *shell) put(position int64, data []byte) {
	s.change(func(f vfs.File) error {
		_, err := f.WriteAt(data, s.wrap(position))
		return err
	})
}

func (s *shell) flip(position int64, mask byte) {
	content := append(s.read(s.path), 0) // an empty file gets one byte
	if s.err == nil {
		s.put(position, []byte{content[s.wrap(position)] ^ mask})
	}
}

func (s *shell) punchHole(position, size int64) {
	s.change(func(f vfs.File) error { return f.PunchHole(s.wrap(position), size) })
}

// replace renames a new file over the file.
func (s *shell) replace(data []byte) {
	s.write(s.path+".new", data)
	s.move(s.path+".new", s.path)
}

// convert replaces a file by one with another name and the same attributes, as gzip does.
func (s *shell) convert(from, to string, data []byte) {
	s.write(to, data)
	s.run(func() error { return s.files.SetAttributes(to, s.info) })
	s.remove(from)
}

// sed is `sed -i 's/orders/ORDERS/; s/0$/1/'`.
func (s *shell) sed() {
	lines := bytes.Split(s.read(s.path), []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.Replace(line, []byte(topic), bytes.ToUpper([]byte(topic)), 1)
		if bytes.HasSuffix(line, []byte("0")) {
			lines[i][len(line)-1] = '1'
		}
	}

	temporary := filepath.Join(filepath.Dir(s.path), "sedAbCdEf")
	s.write(temporary, bytes.Join(lines, []byte("\n")))
	s.run(func() error {
		return errors.Join(s.files.Chown(temporary, s.info.Owner), s.files.Chmod(temporary, s.info.Mode))
	})
	s.move(temporary, s.path)
}

// shred is `shred -n 1 -u`. It overwrites whole blocks, and hides the length of the name before the unlink.
func (s *shell) shred() {
	const block = 4096
	noise := segmenttest.Payload(0, int((s.info.Size+block-1)/block*block))
	s.change(func(f vfs.File) error {
		_, err := f.WriteAt(noise, 0)
		return errors.Join(err, f.Sync(), f.Truncate(0))
	})

	path := s.path
	for length := len(filepath.Base(path)); length > 0; length-- {
		next := filepath.Join(filepath.Dir(path), strings.Repeat("0", length))
		s.move(path, next)
		path = next
	}
	s.remove(path)
}

// find is `find -exec`, which continues after a failure.
func (s *shell) find(visit func(path string, info vfs.Info) error) {
	s.run(func() error { return s.files.Walk(s.path, visit) })
}

// findFiles is find for the regular files whose names match a pattern.
func (s *shell) findFiles(pattern string, visit func(path string) error) {
	s.find(func(path string, info vfs.Info) error {
		if matches, _ := filepath.Match(pattern, filepath.Base(path)); !matches || !info.IsRegular() {
			return nil
		}
		return visit(path)
	})
}

// forEntries visits the entries of the directory whose names match a pattern. It continues after a failure.
func (s *shell) forEntries(pattern string, visit func(path string) error) {
	for _, path := range s.files.Glob(filepath.Join(s.path, pattern)) {
		s.err = errors.Join(s.err, visit(path))
	}
}

func text(size int64) []byte {
	const line = "not a record\n"
	return bytes.Repeat([]byte(line), int(size)/len(line)+1)[:size]
}

func encrypt(data []byte) []byte {
	for i := range data {
		data[i] += 0x55
	}
	return data
}

func compress(data []byte) []byte {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(data) // a buffer does not fail
	_ = w.Close()
	return compressed.Bytes()
}
