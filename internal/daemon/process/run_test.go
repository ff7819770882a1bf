package process

import (
	"io"
	"os"
	"runtime"
	"testing"
)

func TestThreadsAreNamedTierfs(t *testing.T) {
	const comm = "/proc/thread-self/comm"
	runtime.LockOSThread() // the renamed thread ends with the test
	for before, want := range map[string]string{"5": "tierfs\n", "exe": "tierfs\n", "mount.tierfs": "mount.tierfs\n"} {
		if err := os.WriteFile(comm, []byte(before), 0); err != nil {
			t.Fatal(err)
		}
		newProcess(Options{Stderr: io.Discard})
		if got, err := os.ReadFile(comm); err != nil || string(got) != want {
			t.Errorf("the thread %q is named %q (%v), want %q", before, got, err, want)
		}
	}
}
