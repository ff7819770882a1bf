//go:build ci

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// TestMountArgs checks which options become settings, which become flags of mount(2), which are
// ignored, and which are errors.
func TestMountArgs(t *testing.T) {
	for _, tc := range []struct {
		args, settings string
		flags          uintptr
		wrong          string // empty if the arguments are valid
	}{
		{"/a /b", "", 0, ""},
		{"/a /b -o rw,_netdev,nofail,x-systemd.mount-timeout=5m,comment=x,noatime", "", 0, ""},
		{"/a /b -sfnv -o ro,noexec -t tierfs", "", unix.MS_RDONLY | unix.MS_NOEXEC, ""},
		{"/a /b -o cache.size=64_MiB,store=s3://b/p -o take_ownership,config=/x", "--cache-size=64_MiB --store=s3://b/p --take-ownership --config=/x", 0, ""},
		{`/a /b -orw,fetch-deny="x,y",log.level=debug`, "--fetch-deny=x,y --log-level=debug", 0, ""},
		{"/a /b -o stoer=x", "", 0, "stoer"},
		{"/a /b -s -o stoer=x", "", 0, ""},
		{"/a /b -o store.s3.secret_key=x", "", 0, "secret"},
		{"/a /b -o remount,ro", "", unix.MS_RDONLY, "reload"},
		{"/a /b -o background", "", 0, "background"},
		{"/a", "", 0, "usage"},
		{"/a /b -x", "", 0, "-x"},
	} {
		h, err := parseMountArgs(strings.Fields(tc.args))
		if (err != nil) != (tc.wrong != "") || (err != nil && !strings.Contains(err.Error(), tc.wrong)) {
			t.Errorf("%s: %v, want %q", tc.args, err, tc.wrong)
		}
		if err != nil {
			if helperStatus(err) != mountUsage {
				t.Errorf("%s: status %d", tc.args, helperStatus(err))
			}
			continue
		}
		if !slices.Equal(h.settings, strings.Fields(tc.settings)) || h.flags != tc.flags || h.backingDir != "/a" || h.point != "/b" {
			t.Errorf("%s: got %+v", tc.args, h)
		}
	}
}

// TestMountProgram runs this program through mount(8) and umount(8): by type, from an fstab line,
// with options that are not for tierfs, and with mistakes.
func TestMountProgram(t *testing.T) {
	w := newWorld(t, 1)
	dir := filepath.Dir(w.backingDir)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	sbin := filepath.Join(dir, "sbin")
	if err := os.Mkdir(sbin, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"mount.tierfs", "umount.fuse.tierfs"} {
		if err := os.Symlink(self, filepath.Join(sbin, name)); err != nil {
			t.Fatal(err)
		}
	}
	options := fmt.Sprintf("store=fs:%s,log.file=%s/log", w.store, dir)
	fstab := fmt.Sprintf("%s %[1]s tierfs %s,cache.size=64\\040MiB,_netdev,nofail,x-systemd.mount-timeout=5min 0 0\n", w.backingDir, options)
	if err := os.WriteFile(filepath.Join(dir, "fstab"), []byte(fstab), 0o600); err != nil {
		t.Fatal(err)
	}
	const script = `
say() { echo "$1: $?"; }
mount --bind "$1" "$(realpath /sbin)"
cd "$2"
mount -a -T fstab; say fstab
mount -a -T fstab; say again
cat source/meta.properties
(cd source; umount -c "$2/source"); say busy
umount -c "$2/source"; say umount
grep -c msg=unmounted log
mount -t tierfs source "$2/source" -o "ro,$3"; say ro
touch source/file || grep -c "$2/source ro,nosuid,nodev" /proc/self/mountinfo
umount -c "$2/source"
mount -t tierfs "$2/none" "$2/source" -o "$3"; say missing
mount -t tierfs source "$2/source" -o "$3,stoer=x"; say misspelt
`
	cmd := serial.Unshare(t.Context(), "", "sh", "-c", script, "sh", sbin, dir, options)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	out, err := cmd.Output()
	const want = "fstab: 0\nagain: 0\nnode.id=1\nbusy: 32\numount: 0\n1\nro: 0\n1\nmissing: 32\nmisspelt: 1\n"
	if string(out) != want {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		t.Errorf("%v: got\n%s\nwant\n%s\nthe log:\n%s", err, out, want, log)
	}
}
