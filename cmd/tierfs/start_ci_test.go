//go:build ci

package main

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLostTerminal checks that a mount in use survives the loss of its terminal and of its log's
// reader.
func TestLostTerminal(t *testing.T) {
	w := newWorld(t, 1)
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	d := w.command()
	d.cmd.Stderr = writer
	w.launch(d)
	writer.Close()
	for seen, buf := "", make([]byte, 4096); !strings.Contains(seen, "msg=mounted"); {
		n, err := reader.Read(buf)
		if err != nil {
			t.Fatalf("%v; it said\n%s", err, seen)
		}
		seen += string(buf[:n])
	}
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	keepOpen(t, `cd "$1"; echo ready; read x; :`, w.backingDir)
	for _, s := range []os.Signal{unix.SIGHUP, unix.SIGTERM} { // each causes a log line
		if err := d.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		w.fails(1, []string{"in use"}, "unmount", w.backingDir)
	}
	w.readBack()
}
