//go:build ci

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

func TestOmittedMountPoint(t *testing.T) {
	tierfs := func(point, volume string) mountinfo.Mount {
		return mountinfo.Mount{Point: point, Type: mountinfo.FSType, Source: volume}
	}
	disk := mountinfo.Mount{Point: "/a", Type: "ext4", Source: "/dev/sda"}
	for name, c := range map[string]struct {
		table       []mountinfo.Mount
		point, fail string
	}{
		"none":        {table: []mountinfo.Mount{disk}, fail: "no tierfs is mounted"},
		"one":         {table: []mountinfo.Mount{disk, tierfs("/a", "1")}, point: "/a"},
		"bind mount":  {table: []mountinfo.Mount{tierfs("/a", "1"), tierfs("/b", "1")}, point: "/a"},
		"a benchmark": {table: []mountinfo.Mount{tierfs("/a", "1"), tierfs("/var/tmp/tierfs-bench-x/mount", "2")}, point: "/a"},
		"several":     {table: []mountinfo.Mount{tierfs("/a", "1"), tierfs("/b", "2")}, fail: "name one of them: /a, /b"},
	} {
		var stderr strings.Builder
		p := program{stderr: &stderr, mountTable: func() ([]mountinfo.Mount, error) { return c.table, nil }}
		point, err := p.mountArgument(nil)
		if c.fail != "" && (exitStatus(err) != 2 || !strings.Contains(err.Error(), c.fail)) {
			t.Errorf("%s: got %q, %v; want a usage error with %q", name, point, err, c.fail)
		}
		if c.fail == "" && (err != nil || point != c.point || stderr.String() != "using the mount "+c.point+"\n") {
			t.Errorf("%s: got %q, %v, and the note %q", name, point, err, &stderr)
		}
		if point, err := p.mountArgument([]string{"/given"}); point != "/given" || err != nil {
			t.Errorf("%s: an argument became %q, %v", name, point, err)
		}
	}
}

// runOnOwnMount runs a command in this process, as if the world's mount were the only one.
func (w *world) runOnOwnMount(args ...string) string {
	w.t.Helper()
	var stdout, stderr strings.Builder
	p := program{stdout: &stdout, stderr: &stderr, runDir: admin.RunDir}
	p.mountTable = func() ([]mountinfo.Mount, error) { return mountinfo.Stack(w.backingDir) }
	if err := p.run(w.t.Context(), args); err != nil || !strings.Contains(stderr.String(), w.backingDir) {
		w.t.Fatalf("tierfs %s: %v; stderr should name the mount: %s", args, err, &stderr)
	}
	return strings.Join(strings.Fields(stdout.String()), " ")
}

// The store can be the first argument and the mount point can be omitted. Each command reports what
// it did.
func TestCommandsOnTheOnlyMount(t *testing.T) {
	w := newWorld(t, 2)
	for _, name := range []string{"orders-10", "orders-2", "clicks-0"} {
		must(t, os.CopyFS(filepath.Join(w.backingDir, name), os.DirFS(filepath.Join(w.backingDir, "orders-0"))))
	}
	out := w.must("mount", "--background", "--log-file", filepath.Join(t.TempDir(), "log"), "fs:"+w.store, w.backingDir)
	if !strings.HasPrefix(out, "mounted "+w.backingDir+" with the store fs:"+w.store) {
		t.Errorf("mount said %q", out)
	}
	w.must("evict", w.backingDir) // waits until all directories are read
	for _, step := range [][2]string{
		{"status", "mount " + w.backingDir},
		{"pause", ": paused uploads"}, {"pause", "already paused"}, {"resume", ": resumed uploads"}, {"resume", "not paused"},
		{"reload", "nothing has changed"}, {"reload --json", "{"}, {"take-ownership", "already owns"},
		{"rehydrate", "rehydrated "}, {"rehydrate --json", `"segments":`},
		{"ls", "4 partitions, 8 segments"}, {"ls clicks", "1 partition, 2 segments"}, {"ls orders-2", "BASE OFFSET"},
	} {
		if out := w.runOnOwnMount(strings.Fields(step[0])...); !strings.Contains(out, step[1]) {
			t.Errorf("tierfs %s: %q is not in %q", step[0], step[1], out)
		}
	}
	var list []admin.TopicPartition
	must(t, json.Unmarshal([]byte(w.must("ls", "--json", filepath.Join(w.backingDir, "orders"))), &list))
	if len(list) != 3 || list[1].Path != "orders-2" || list[2].Path != "orders-10" || list[0].Topic != "orders" || list[0].Segments != 2 {
		t.Errorf("the partitions of a topic: %+v", list)
	}
	w.fails(1, []string{`did you mean "orders"?`}, "ls", filepath.Join(w.backingDir, "ordres"))
	w.fails(1, []string{"not a pattern"}, "ls", filepath.Join(w.backingDir, "orders-*"))
	w.fails(1, []string{"TOPIC-[0-9]*"}, "cache", "warm", filepath.Join(w.backingDir, "orders"))
	w.fails(2, []string{"with --topic"}, "evict", filepath.Join(w.backingDir, "orders-0"))
	w.fails(2, []string{"already mounted"}, "mount", w.backingDir)
	w.fails(2, []string{"was taken as DIR"}, "mount", t.TempDir(), t.TempDir())
	if out := w.must("unmount", w.backingDir); out != "unmounted "+w.backingDir+"\n" {
		t.Errorf("unmount said %q", out)
	}
}
