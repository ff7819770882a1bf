package logging

import (
	"bufio"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// stalledReaders returns both ends of a pipe and of a socket that are never read.
func stalledReaders(t *testing.T) map[string][2]*os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][2]*os.File{
		"pipe":   {r, w},
		"socket": {os.NewFile(uintptr(pair[0]), "reader"), os.NewFile(uintptr(pair[1]), "writer")},
	}
	t.Cleanup(func() {
		for _, ends := range all {
			_ = ends[0].Close()
			_ = ends[1].Close()
		}
	})
	return all
}

// If the log's reader stalls, lines are dropped and counted, and the writer does not block.
func TestStalledLogReader(t *testing.T) {
	const lines = 20000
	text := strings.Repeat("x", 90)
	for name, ends := range stalledReaders(t) {
		t.Run(name, func(t *testing.T) {
			log := New(ends[1], slog.LevelInfo)
			began := time.Now()
			for i := range lines {
				log.Info(text, "n", i)
			}
			// Only the first blocked line may wait. A wait for each line would take an hour.
			if took := time.Since(began); took > lines*writeTimeout/100 {
				t.Errorf("%d lines took %v", lines, took)
			}
			read := make(chan []string)
			go func() {
				var got []string
				for s := bufio.NewScanner(ends[0]); s.Scan() && !strings.Contains(s.Text(), "msg=back"); {
					got = append(got, s.Text())
				}
				read <- got
			}()
			for { // the reader eventually resumes
				select {
				case got := <-read:
					checkLines(t, got, lines)
					return
				case <-time.After(time.Millisecond):
					log.Info("back")
				}
			}
		})
	}
}

// checkLines checks that each line either arrived whole or was counted as dropped.
func checkLines(t *testing.T, got []string, lines int) {
	t.Helper()
	next, lost := 0, 0
	for _, line := range got {
		var n int
		switch {
		case strings.Contains(line, "log lines were dropped"):
			if _, err := fmt.Sscanf(line[strings.Index(line, "lines="):], "lines=%d", &n); err != nil {
				t.Fatal(err)
			}
			lost += n
			next += n
		default:
			at := strings.Index(line, " n=")
			if at < 0 {
				t.Fatalf("not a line of ours: %q", line)
			}
			if _, err := fmt.Sscanf(line[at:], " n=%d", &n); err != nil || n != next {
				t.Fatalf("%q: want line %d (%v)", line, next, err)
			}
			next++
		}
	}
	if lost == 0 || next < lines {
		t.Errorf("%d lines are there or counted, %d of them lost; want %d", next, lost, lines)
	}
}
