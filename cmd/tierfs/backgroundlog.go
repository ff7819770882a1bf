package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// journalSocket takes the output of services for systemd's journal.
	journalSocket = "/run/systemd/journal/stdout"
	// defaultLogFile is used where there is no journal.
	defaultLogFile = "/var/log/tierfs.log"
)

// journalHeader begins a connection to journalSocket: the name under which lines are found, no unit, their priority if they do not say it (6: info), whether they
// say it, and three targets to which the journal does not forward them by itself.
const journalHeader = "tierfs\n\n6\n0\n0\n0\n0\n"

// backgroundLog is where a mount in the background writes its log.
type backgroundLog struct {
	*os.File
	hint   string // how to read it
	shared bool   // the command that starts the mount writes there, too
}

// openBackgroundLog opens a log: a file, or, if file is "", the journal, or defaultLogFile.
func (p *program) openBackgroundLog(file string) (backgroundLog, error) {
	if file == "" {
		if isJournal(os.Stderr, p.environ) {
			fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, 0)
			if err != nil {
				return backgroundLog{}, err
			}
			return backgroundLog{os.NewFile(uintptr(fd), "journal"), "the journal has the reason", true}, nil
		}
		log, err := openJournal(p.journal)
		if err == nil {
			return backgroundLog{log, "`journalctl -t tierfs` has the reason", false}, nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ECONNREFUSED) {
			return backgroundLog{}, fmt.Errorf("open the journal: %w; name a log file with --log-file", err)
		}
		file = defaultLogFile
	}
	log, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return backgroundLog{}, fmt.Errorf("open the log file: %w; name another file with --log-file", err)
	}
	return backgroundLog{log, file + " has the reason", false}, nil
}

// isJournal reports whether a file is the connection to the journal that systemd has made for this process.
func isJournal(f *os.File, environ []string) bool {
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil {
		return false
	}
	want := fmt.Sprintf("JOURNAL_STREAM=%d:%d", st.Dev, st.Ino)
	for _, entry := range environ {
		if strings.TrimSpace(entry) == want {
			return true
		}
	}
	return false
}

// openJournal connects to the journal. What is written there line by line appears in it.
func openJournal(socket string) (*os.File, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(journalHeader)); err != nil {
		return nil, err
	}
	f, err := conn.File()
	if err != nil {
		return nil, err
	}
	return f, unix.SetNonblock(int(f.Fd()), false)
}
