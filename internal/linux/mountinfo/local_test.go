package mountinfo

import (
	"os"
	"path/filepath"
	"testing"
)

func TestResolveLocal(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for link, target := range map[string]string{"disk/link": "../nas", "nas/link": dir + "/disk", "disk/loop": "loop"} {
		link = filepath.Join(dir, link)
		if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct{ nasType, path, want string }{
		{"xfs", "/disk/link/link/missing/x", "/disk/missing/x"},
		{"nfs4", "/disk/link/link/missing/x", "/nas/link/missing/x"},
		{"nfs4", "/disk/loop/x", "/disk/loop/x"},
	} {
		mounts := []Mount{{Point: "/", Type: "nfs"}, {Point: dir + "/nas", Type: c.nasType}}
		if got := ResolveLocal(mounts, dir+c.path); got != dir+c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
