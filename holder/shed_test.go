package holder

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// fileRSS returns how much memory the mapped files of this process use, in KiB.
func fileRSS(t *testing.T) int {
	t.Helper()
	b, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "RssFile:")
	n, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// dropStartPages lowers the resident memory that the process has for mapped files.
func TestShed(t *testing.T) {
	before := fileRSS(t)
	dropStartPages()
	if after := fileRSS(t); after >= before {
		t.Errorf("%d KiB of files in memory, %d before", after, before)
	}
}
