package rig

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Store describes the store to which a daemon uploads.
type Store struct {
	Name     string
	Settings string   // the [store] tables
	Env      []string // credentials
	Root     string   // the directory under which the store keeps an object as a file named by its key
	Identity string   // the identity file with which the Await methods read an encrypted store, or ""

	// Client and Prefix are for the Await methods, if the store is not one that [FS] has returned.
	Client objstore.Store
	Prefix string
}

// FS returns the embedded store in dir, which must exist.
func FS(dir string) Store {
	return Store{
		Name:     "fs",
		Settings: fmt.Sprintf("[store]\nbackend = \"fs\"\nprefix = \"tierfs\"\n[store.fs]\npath = %q\n", dir),
		Root:     dir,
	}
}

// URL returns the URL of a store that [FS] has returned.
func (s Store) URL() string { return "fs:" + s.Root + "?prefix=tierfs" }

// Objects returns the size of every object whose key contains part and ends in suffix, by key. It
// reads the store's files directly, without a client.
func (s Store) Objects(part, suffix string) (map[string]int64, error) {
	found := map[string]int64{}
	err := filepath.WalkDir(s.Root, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		key, err := filepath.Rel(s.Root, path)
		matches := strings.Contains(key, part) && strings.HasSuffix(key, suffix)
		if err != nil || !e.Type().IsRegular() || strings.HasPrefix(key, ".tierfs") || !matches {
			return err
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		found[key] = info.Size()
		return nil
	})
	return found, err
}

// S3 is a bucket of an S3 server that keeps its objects as files below root.
func S3(endpoint, region, bucket, accessKey, secretKey, root string) Store {
	return Store{
		Name: "s3",
		Settings: fmt.Sprintf("[store]\nbackend = \"s3\"\nprefix = \"tierfs\"\n[store.s3]\nbucket = %q\nregion = %q\nendpoint = %q\naccess_key = %q\n",
			bucket, region, endpoint, accessKey),
		Env:  []string{"TIERFS_STORE_S3_SECRET_KEY=" + secretKey},
		Root: filepath.Join(root, bucket),
	}
}
