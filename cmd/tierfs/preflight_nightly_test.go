//go:build nightly

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestWrongDirectory checks that a directory in which nothing would be tiered, or that other
// programs need, is refused and left unchanged. The error suggests the right command.
func TestWrongDirectory(t *testing.T) {
	const log = "00000000000000000000.log"
	kafka := []string{"meta.properties", "t-0/partition.metadata", "t-0/" + log}
	below := func(dir string, names []string) (all []string) {
		for _, name := range names {
			all = append(all, dir+"/"+name)
		}
		return all
	}
	for _, c := range []struct {
		name   string
		files  []string
		mount  string // relative to the backing directory
		layout string // "" for auto
		says   []string
	}{
		{"the log is in a subdirectory", append(below("data", kafka), "lost+found/"), "", "", []string{"`tierfs mount SOURCE/data`"}},
		{"beside the metadata", append(below("data", kafka), "meta.properties", "__cluster_metadata-0/"+log), "", "", []string{"`tierfs mount SOURCE/data`"}},
		{"the same by name", below("data", kafka), "", "kafka", []string{"`tierfs mount SOURCE/data`"}},
		{"two, deeper", append(below("a/logs", kafka), below("b/logs", kafka)...), "", "", []string{"`tierfs mount SOURCE/a/logs`", "`tierfs mount SOURCE/b/logs`"}},
		{"something else", []string{"apt/x", "dpkg/status", "misc"}, "", "", []string{"apt, dpkg, misc", "meta.properties", "--mount-layout generic"}},
		{"a partition", kafka, "t-0", "", []string{"kafka", "`tierfs mount SOURCE`"}},
		{"a partition by name", kafka, "t-0", "generic", []string{"kafka", "`tierfs mount SOURCE`"}},
		{"a partition of Iggy", []string{"streams/0/topics/0/partitions/0/" + log, "state/", "metadata/"}, "streams/0/topics/0/partitions/0", "",
			[]string{"iggy", "`tierfs mount SOURCE`"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := emptyWorld(t)
			w.make(c.files...)
			before := w.snapshot()
			args := []string{"mount", "--store", "fs:" + w.store, filepath.Join(w.backingDir, c.mount)}
			if c.layout != "" {
				args = append(args, "--mount-layout", c.layout)
			}
			for i, word := range c.says {
				c.says[i] = strings.ReplaceAll(word, "SOURCE", w.backingDir)
			}
			w.fails(1, c.says, args...)
			w.untouched(before)
		})
	}
}

// TestRightDirectory checks that a directory that may become a log directory, or is chosen
// explicitly, is mounted, and is handed back if nothing was uploaded.
func TestRightDirectory(t *testing.T) {
	for _, c := range []struct {
		name  string
		files []string
		args  []string
	}{
		{"empty", nil, nil},
		{"a new disk", []string{"lost+found/", ".lock"}, nil},
		{"any tree", []string{"apt/x", "misc"}, []string{"--mount-layout", "generic"}},
		{"formatted", []string{"meta.properties", "bootstrap.checkpoint"}, nil},
		{"partitions of an old Kafka", []string{"t-0/00000000000000000000.log"}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := emptyWorld(t)
			w.make(c.files...)
			before := w.snapshot()
			w.mount(c.args...)
			w.must("unmount", w.backingDir)
			w.ended(0)
			w.untouchedBut(before, w.backingDir) // its timestamps have changed
			w.wantUnchanged()
		})
	}
}

// TestLogElsewhere covers a broker that creates its log in a subdirectory of a mount that was
// empty. Both the log and `tierfs check` report that.
func TestLogElsewhere(t *testing.T) {
	w := emptyWorld(t)
	w.make("lost+found/")
	w.mount()
	w.make("data/meta.properties")
	w.daemon.await(t, "`tierfs mount "+filepath.Join(w.backingDir, "data")+"`", 1)
	if r := w.run("check", w.backingDir); r.code != 1 || !strings.Contains(r.stdout, "data: is a broker log directory") {
		t.Errorf("got %+v", r)
	}
	w.stop()
}
