package mountstatus

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestIsController(t *testing.T) {
	dir := t.TempDir()
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	expect := func(what string, setUp error, want *bool) {
		t.Helper()
		got := isController(int(root.Fd()))
		same := (got == nil) == (want == nil) && (got == nil || *got == *want)
		if setUp != nil || !same {
			t.Errorf("%s: got %v, %v", what, got, setUp)
		}
	}
	expect("an empty directory", nil, new(false))

	log := filepath.Join(dir, "__cluster_metadata-0")
	state, meta := filepath.Join(log, "quorum-state"), []byte("node.id=1\ndirectory.id=MkU3OEVBNTcwNTJENDM2Qg\n")
	err = errors.Join(os.Mkdir(log, 0o755), os.WriteFile(filepath.Join(dir, "meta.properties"), meta, 0o644))
	expect("a voter", errors.Join(err, os.WriteFile(state, []byte(`{"currentVoters":[{"voterId":1}]}`), 0o644)), new(true))
	expect("a dynamic quorum", os.WriteFile(state, []byte(`{}`), 0o644), new(false))
	expect("a FIFO for a snapshot", unix.Mkfifo(filepath.Join(log, "0.checkpoint"), 0o644), nil)
	expect("a huge file", os.Truncate(state, 1<<36), nil)
}
