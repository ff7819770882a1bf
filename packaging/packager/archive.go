package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"path"
	"strings"
	"time"
)

// archive makes a tar.gz with one directory, whose content belongs into /usr/local.
func (r release) archive(version string) ([]byte, error) {
	list, err := r.files(unpacked)
	if err != nil {
		return nil, err
	}
	top := "tierfs-" + version + "/"
	for i := range list {
		list[i].path = top + strings.TrimPrefix(list[i].path, unpacked.prefix+"/")
	}
	plain, err := tarOf(list, r.made)
	if err != nil {
		return nil, err
	}
	return zipped(plain)
}

// tarOf returns a tar archive of the files and their parent directories, all owned by root. A path
// that ends in / is an empty directory.
func tarOf(list []file, made time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	known := map[string]bool{".": true, "/": true}
	var directory func(dir string) error
	directory = func(dir string) error {
		if known[dir] {
			return nil
		}
		known[dir] = true
		if err := directory(path.Dir(dir)); err != nil {
			return err
		}
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755, ModTime: made, Format: tar.FormatPAX})
	}
	for _, f := range list {
		if strings.HasSuffix(f.path, "/") {
			if err := directory(path.Clean(f.path)); err != nil {
				return nil, err
			}
			continue
		}
		if err := directory(path.Dir(f.path)); err != nil {
			return nil, err
		}
		h := &tar.Header{
			Typeflag: tar.TypeReg,
			Name:     f.path,
			Mode:     int64(f.mode),
			Size:     int64(len(f.data)),
			ModTime:  made,
			Format:   tar.FormatPAX,
		}
		if f.link != "" {
			h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, f.link, 0o777
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

// zipped compresses with gzip, omitting the optional timestamp and file name.
func zipped(plain []byte) ([]byte, error) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(plain); err != nil {
		return nil, err
	}
	err := w.Close()
	return b.Bytes(), err
}
