package main

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

func (w *world) isMounted() bool {
	_, mounted, err := mountinfo.At(w.backingDir)
	must(w.t, err)
	return mounted
}

func (w *world) wantOwner(uid, gid, mode uint32) {
	w.t.Helper()
	var st unix.Stat_t
	must(w.t, unix.Stat(w.backingDir, &st))
	if st.Uid != uid || st.Gid != gid || st.Mode&0o7777 != mode {
		w.t.Errorf("the root has %d:%d %o, want %d:%d %o", st.Uid, st.Gid, st.Mode&0o7777, uid, gid, mode)
	}
}

// checkReloads changes the settings file of a sidecar, and checks what the status says of each change.
func (w *world) checkReloads(file string) {
	const secret = "do-not-show-this"
	for _, step := range []struct{ settings, want string }{
		{"store.s3.secret_key = " + secret, "tierfs.toml:1"},
		{"retention.disk_high_percent = 97\nmount.read_ahead = '256 KiB'\n", "running mount: mount.read_ahead"},
	} {
		replaceFile(w.t, file, []byte(step.settings))
		wait.Eventually(w.t, "the status shows "+step.want, func() bool {
			out := w.run("status", w.backingDir).stdout
			if log, _ := w.daemon.log(); strings.Contains(out+log, secret) {
				w.t.Fatalf("the secret is shown:\n%s%s", out, log)
			}
			return strings.Contains(out, step.want)
		})
	}
	replaceFile(w.t, file, []byte("retention.disk_high_percent = 99\n"))
	wait.Eventually(w.t, "the new setting applies, and the problem is gone", func() bool {
		s := w.status()
		return s.Disk.HighPercent == 99 && !slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return p.Code == "settings-not-applied" })
	})
}
