package logging

import (
	"bufio"
	"net"
	"path/filepath"
	"slices"
	"testing"
)

// TestJournal checks the header that the journal receives, and that log lines follow it.
func TestJournal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stdout")
	journal, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()
	log, err := open("", path, nil)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := journal.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := log.WriteString("a line\n"); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for in := bufio.NewScanner(conn); in.Scan(); {
		lines = append(lines, in.Text())
	}
	if want := []string{"tierfs", "", "6", "0", "0", "0", "0", "a line"}; !slices.Equal(lines, want) {
		t.Errorf("the journal got %q", lines)
	}
}
