package mountinfo

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const table = `22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/root rw
40 22 0:50 / /var/lib/kafka rw,nosuid,nodev shared:7 master:2 - fuse.tierfs 11 rw,user_id=0
41 40 0:51 / /var/lib/kafka rw,nosuid - fuse.tierfs 22 rw
42 22 0:52 / /mnt/with\040blank\134and\011tab rw - fuse.tierfs vol\040ume rw
43 22 0:53 / /plain rw - tmpfs  rw
`

// Lines of mountinfo are read with their escapes, and mounts at the same point keep their
// order.
func TestParse(t *testing.T) {
	mounts, err := Parse(strings.NewReader(table))
	if err != nil {
		t.Fatal(err)
	}
	want := []Mount{
		{"254:0", "/", "ext4", "/dev/root", "/", "rw", 22, 1, "1", ""},
		{"0:50", "/var/lib/kafka", "fuse.tierfs", "11", "/", "rw,user_id=0", 40, 22, "7", "2"},
		{"0:51", "/var/lib/kafka", "fuse.tierfs", "22", "/", "rw", 41, 40, "", ""},
		{"0:52", "/mnt/with blank\\and\ttab", "fuse.tierfs", "vol ume", "/", "rw", 42, 22, "", ""},
		{"0:53", "/plain", "tmpfs", "", "/", "rw", 43, 22, "", ""},
	}
	if !slices.Equal(mounts, want) {
		t.Errorf("got  %+v\nwant %+v", mounts, want)
	}
	if on := stack(mounts, "/var/lib/kafka"); len(on) != 2 || on[1].Source != "22" {
		t.Errorf("there are %v", on)
	}
	if on := stack(mounts, "/var/lib"); len(on) > 0 {
		t.Errorf("found %v where there is no mount", on)
	}
}

// For an ordinary directory Find says that no tierfs is mounted there.
func TestFindWithout(t *testing.T) {
	_, _, err := Find(t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "no tierfs is mounted there") {
		t.Errorf("got %v", err)
	}
}

// Clean resolves symlinks, also in front of a missing last name; loops and missing
// parents leave the path as it is.
func TestClean(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700); err != nil {
		t.Fatal(err)
	}
	for link, target := range map[string]string{"link": filepath.Join(dir, "a"), "a/rel": "b", "round": "round", "to": "fro", "fro": "to"} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{
		"link":          "a",
		"link/b":        "a/b",
		"link/rel":      "a/b",
		"a/../a/./b":    "a/b",
		"link/b/no":     "a/b/no",
		"link/no/where": "link/no/where",
		"round":         "round",
		"to":            "to",
	} {
		got, err := Clean(filepath.Join(dir, path))
		if err != nil || got != filepath.Join(dir, want) {
			t.Errorf("%s is %s, %v", path, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(table)
	f.Add(`1 2 3:4 / /a\04 rw - x y`)
	f.Fuzz(func(t *testing.T, s string) {
		mounts, err := Parse(strings.NewReader(s))
		if err == nil && len(mounts) > strings.Count(s, "\n")+1 {
			t.Errorf("%d mounts of %d lines", len(mounts), strings.Count(s, "\n")+1)
		}
	})
}
