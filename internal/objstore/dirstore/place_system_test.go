//go:build system

package dirstore_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// wantNotMounted checks that every call reports the store as not mounted, and leaves the directory
// unchanged.
func wantNotMounted(t *testing.T, p *dirstore.PathStore, dir string) {
	t.Helper()
	before := ""
	if _, err := os.Stat(dir); err == nil {
		before = tree(t, dir)
	}
	_, headErr := p.Head(t.Context(), "a/x")
	_, getErr := p.GetRange(t.Context(), "a/x", 0, 1)
	_, listErr := p.List(t.Context(), "", "", objstore.ListOptions{})
	for op, err := range map[string]error{
		"head": headErr, "get": getErr, "list": listErr, "delete": p.Delete(t.Context(), "a/x"), "look": p.Check(t.Context()),
		"put": storetest.ErrOf(p.Put(t.Context(), "a/y", objstore.BytesBody(nil), objstore.PutOptions{})),
	} {
		if !errors.Is(err, dirstore.ErrNotMounted) || !errors.Is(err, objstore.ErrTransient) || errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("%s: %v", op, err)
		} else if s := err.Error(); !strings.Contains(s, dir+" is not mounted yet: ") || strings.Contains(s, "\n") {
			t.Errorf("%s: %s", op, s)
		}
	}
	if before != "" {
		wantTree(t, dir, before)
	}
}

// While its file system is not mounted, a store is not mistaken for a lost or different store. It
// works again as soon as it is mounted, and does not prevent an unmount.
func TestMountedLater(t *testing.T) {
	for _, kind := range disktest.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			disk := disktest.Mount(t, kind, disktest.Smallest, "")
			put(t, at(t, initialised(t, disk)), "a/x", "bytes")
			path := filepath.Join(t.TempDir(), "store")
			p := at(t, path)
			wantNotMounted(t, p, path) // there is no directory
			if err := os.Mkdir(path, 0o755); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				wantNotMounted(t, p, path)
				disktest.Run(t, "mount", "--bind", disk, path)
				if info, err := p.Head(t.Context(), "a/x"); err != nil || info.Size != 5 {
					t.Errorf("%+v, %v", info, err)
				}
				put(t, p, "a/y", "more")
				disktest.Unmount(t, path)
			}
			wantTree(t, path, "")
			if got := tree(t, disk); !strings.HasSuffix(got, "a a/x a/y") && !strings.HasSuffix(got, "a a/x a/y lost+found") {
				t.Errorf("on the disk: %s", got)
			}
		})
	}
}

// A store on a read-only file system can be read.
func TestReadOnly(t *testing.T) {
	dir := initialised(t, t.TempDir())
	put(t, at(t, dir), "a/x", "bytes")
	path := t.TempDir()
	disktest.Run(t, "mount", "--bind", dir, path)
	defer func() {
		// Detached, because a program that another test starts just now may have copies of this
		// one's descriptors.
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	disktest.Run(t, "mount", "-o", "remount,bind,ro", path)
	p := at(t, path)
	r, err := p.GetRange(t.Context(), "a/x", 0, 5)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(r); string(b) != "bytes" || err != nil {
		t.Errorf("%q, %v", b, err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	_, err = p.Put(t.Context(), "a/y", objstore.BytesBody(nil), objstore.PutOptions{})
	if !errors.Is(err, objstore.ErrAuth) || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("put: %v", err)
	}
}
