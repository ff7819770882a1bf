package iggyserver

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxRetained is how many segments one pass of the retention deletes.
const maxRetained = 16

// retain deletes the oldest segments but for keep, at most maxRetained.
func (p *partition) retain(keep int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range maxRetained {
		if len(p.segments) <= max(keep, 1) {
			return nil
		}
		if err := p.drop(p.segments[0]); err != nil {
			return err
		}
		p.segments = p.segments[1:]
	}
	return nil
}

// drop closes and deletes the files of a segment.
func (p *partition) drop(s *segmentFiles) error {
	return errors.Join(s.closeAll(), os.Remove(p.path(s.start, ".log")), os.Remove(p.path(s.start, ".index")))
}

// purge deletes all segments and begins again with offset 0, at the same path. It records the
// generation in purge.gen.
func (p *partition) purge(generation uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := replaceFile(p.dir, "superblock.a", make([]byte, 102)); err != nil {
		return err
	}
	for _, s := range p.segments {
		if err := p.drop(s); err != nil {
			return err
		}
	}
	p.segments = nil
	if err := errors.Join(p.begin(0), syncDir(p.dir)); err != nil {
		return err
	}
	if err := p.removeOffset(); err != nil {
		return err
	}
	p.generation = generation
	f, err := os.OpenFile(filepath.Join(p.dir, "purge.gen"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(binary.LittleEndian.AppendUint64(nil, p.generation))
	return errors.Join(err, f.Sync(), f.Close(), replaceFile(p.dir, "superblock.b", make([]byte, 102)))
}

// remove deletes the directory in the order of its names, while files in it are still open.
func (p *partition) remove() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := removeAll(p.dir)
	for _, s := range p.segments {
		err = errors.Join(err, s.closeAll())
	}
	return err
}

// transfer writes a copy of each segment, deletes the originals, and renames the copies, indexes
// first.
func (p *partition) transfer() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	suffixes := []string{".index", ".log"}
	for _, s := range p.segments {
		for _, suffix := range suffixes {
			content, err := os.ReadFile(p.path(s.start, suffix))
			if err == nil {
				err = os.WriteFile(p.path(s.start, suffix+".staging"), content, 0o644)
			}
			if err != nil {
				return err
			}
		}
	}
	for _, s := range p.segments {
		if err := p.drop(s); err != nil {
			return err
		}
	}
	for _, suffix := range suffixes {
		for _, s := range p.segments {
			if err := os.Rename(p.path(s.start, suffix+".staging"), p.path(s.start, suffix)); err != nil {
				return err
			}
		}
		if err := syncDir(p.dir); err != nil {
			return err
		}
	}
	return p.reload()
}

func (p *partition) reload() error {
	p.segments, p.readers = nil, nil
	return p.recover()
}

const (
	backupDir = ".install-backup"
	walDir    = "prepares-1"
)

// backup gives every file of the partition a second name below .install-backup, and the last
// segment a third one as the WAL does.
func (p *partition) backup() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.segments[len(p.segments)-1].start
	if err := os.MkdirAll(filepath.Join(p.dir, walDir), 0o755); err != nil {
		return err
	}
	if err := os.Link(p.path(last, ".log"), filepath.Join(p.dir, walDir, filepath.Base(p.path(last, ".log")))); err != nil {
		return err
	}
	return p.link(p.dir, filepath.Join(p.dir, backupDir))
}

// link makes the directory to with links to the files in from.
func (p *partition) link(from, to string) error {
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() || strings.HasSuffix(e.Name(), ".tmp")
	})
	for _, e := range entries {
		if !e.Type().IsRegular() {
			return &fs.PathError{Op: "scan", Path: filepath.Join(from, e.Name()), Err: errors.New("neither a file nor a directory")}
		}
		if err := os.Link(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return syncDir(to)
}

// restore puts the linked files back in place of the partition's own, and removes the other names.
func (p *partition) restore() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.segments {
		if err := p.drop(s); err != nil {
			return err
		}
	}
	for _, name := range []string{"superblock.a", "superblock.b", "purge.gen"} {
		if err := os.Remove(filepath.Join(p.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	backup := filepath.Join(p.dir, backupDir)
	if err := p.link(backup, p.dir); err != nil {
		return err
	}
	if err := errors.Join(removeAll(backup), removeAll(filepath.Join(p.dir, walDir))); err != nil {
		return err
	}
	return p.reload()
}
