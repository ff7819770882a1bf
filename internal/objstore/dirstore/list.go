package dirstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"golang.org/x/sys/unix"
)

// List implements objstore.Store. It reads only the directories from the prefix's on that can
// contain keys of the page, but reads each of them completely, so the time and memory for a page
// depend on the largest of these directories.
func (s *Store) List(ctx context.Context, prefix, after string, _ objstore.ListOptions) (objstore.Page, error) {
	l := &lister{ctx: ctx, prefix: prefix, after: after}
	top := prefix[:strings.LastIndexByte(prefix, '/')+1] // all keys are below this directory
	if checkKey(strings.TrimSuffix(top, "/")) != nil {
		top = ""
	}
	fd, err := s.open(top+".", unix.O_DIRECTORY)
	if err == nil {
		err = l.dir(fd, top) // closes fd
	} else if err == unix.ENOENT {
		err = nil
	}
	if ctx.Err() != nil {
		return objstore.Page{}, fmt.Errorf("list %s: %w", prefix, context.Cause(ctx))
	}
	if err != nil {
		return objstore.Page{}, s.failure("list", prefix, err)
	}
	if len(l.page.Objects) == 0 {
		if err := s.checkRoot(prefix); err != nil {
			return objstore.Page{}, err
		}
	}
	return l.page, nil
}

type lister struct {
	ctx           context.Context
	prefix, after string
	page          objstore.Page
}

// dir lists the objects below the directory fd, and closes fd. path is the directory's path with a
// trailing slash, or "" for the root. Directories sort by their name plus a slash, so the walk
// visits the keys in byte order.
func (l *lister) dir(fd int, path string) error {
	defer unix.Close(fd)
	entries, err := readDir(fd)
	if err == unix.ENOENT {
		return nil // deleted meanwhile
	}
	if err != nil {
		return err
	}
	for i := range entries {
		if err := entries[i].resolve(fd); err != nil {
			return err
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	for _, e := range entries {
		if l.page.More || l.ctx.Err() != nil {
			return nil
		}
		switch e.kind {
		case unix.DT_REG:
			err = l.file(fd, e.name, path+e.name)
		case unix.DT_DIR:
			err = l.subdir(fd, strings.TrimSuffix(e.name, "/"), path+e.name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) file(dir int, name, key string) error {
	if key <= l.after || !strings.HasPrefix(key, l.prefix) || checkKey(key) != nil {
		return nil
	}
	var st unix.Stat_t
	err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == unix.ENOENT {
		return nil // deleted meanwhile
	}
	if err != nil {
		return err
	}
	if len(l.page.Objects) == objstore.PageSize {
		l.page.More = true
		return nil
	}
	l.page.Objects = append(l.page.Objects, objstore.Info{Key: key, Size: st.Size, Modified: modified(&st)})
	return nil
}

// subdir descends into a directory if it can contain keys of the page. All its keys start with
// path, so they are all on the same side of l.after, unless l.after starts with path too.
func (l *lister) subdir(dir int, name, path string) error {
	if !strings.HasPrefix(path, l.prefix) && !strings.HasPrefix(l.prefix, path) {
		return nil
	}
	alreadyListed := path < l.after && !strings.HasPrefix(l.after, path)
	if alreadyListed || path == tmpDir+"/" {
		return nil
	}
	fd, err := unix.Openat(dir, name, readFlags|unix.O_DIRECTORY, 0)
	if missing(err) == unix.ENOENT {
		return nil // deleted meanwhile
	}
	if err != nil {
		return err
	}
	return l.dir(fd, path)
}

// entry is a directory entry with its DT_* type.
type entry struct {
	name string // for a directory, resolve appends a slash
	kind uint8
}

// resolve determines the type if readdir did not report it, and appends a slash to the name of a
// directory.
func (e *entry) resolve(dir int) error {
	if e.kind == unix.DT_UNKNOWN {
		var st unix.Stat_t
		err := unix.Fstatat(dir, e.name, &st, unix.AT_SYMLINK_NOFOLLOW)
		if err != nil && err != unix.ENOENT {
			return err
		}
		e.kind = uint8(st.Mode & unix.S_IFMT >> 12)
	}
	if e.kind == unix.DT_DIR {
		e.name += "/"
	}
	return nil
}

// readDir reads a whole directory from its start. os.File.ReadDir is not used, because it falls
// back to the directory's path if the file system does not report types.
func readDir(fd int) ([]entry, error) {
	if _, err := unix.Seek(fd, 0, 0); err != nil {
		return nil, err
	}
	var entries []entry
	buf := make([]byte, 2<<10) // most directories have the few objects of one segment
	for {
		n, err := unix.Getdents(fd, buf)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return nil, err
		}
		if n == 0 {
			return entries, nil
		}
		entries = appendEntries(entries, buf[:n])
		if n > len(buf)/2 && len(buf) < 64<<10 {
			buf = make([]byte, 64<<10)
		}
	}
}

// appendEntries decodes struct linux_dirent64: inode 8, offset 8, length 2,
// type 1, name and zeros.
func appendEntries(entries []entry, buf []byte) []entry {
	const header = 19
	for len(buf) >= header {
		length := int(binary.NativeEndian.Uint16(buf[16:]))
		if length < header || length > len(buf) {
			return entries
		}
		name, _, _ := strings.Cut(string(buf[header:length]), "\x00")
		if name != "." && name != ".." {
			entries = append(entries, entry{name, buf[18]})
		}
		buf = buf[length:]
	}
	return entries
}
