package logging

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
	// journalSocket is the socket on which systemd's journal receives the output of services.
	journalSocket = "/run/systemd/journal/stdout"
	// defaultLogFile is used where there is no journal.
	defaultLogFile = "/var/log/tierfs.log"
)

// journalHeader begins a connection to journalSocket. Its lines are the syslog identifier, an empty
// unit name, the default priority (6, info), whether lines have a priority prefix, and whether the
// journal forwards them to syslog, kmsg and the console.
const journalHeader = "tierfs\n\n6\n0\n0\n0\n0\n"

// Destination is the file or journal connection to which a background mount writes its log.
type Destination struct {
	*os.File
	Hint   string // tells the user how to read the log
	Shared bool   // the standard error of the calling process goes to the same place
}

// Open opens a log file. If file is empty, Open connects to the journal, and falls back to
// /var/log/tierfs.log on a host without a journal.
func Open(file string, environ []string) (Destination, error) {
	return open(file, journalSocket, environ)
}

func open(file, journal string, environ []string) (Destination, error) {
	if file == "" {
		if isJournal(os.Stderr, environ) {
			fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, 0)
			if err != nil {
				return Destination{}, err
			}
			return Destination{os.NewFile(uintptr(fd), "journal"), "the journal has the reason", true}, nil
		}
		log, err := openJournal(journal)
		if err == nil {
			return Destination{log, "`journalctl -t tierfs` has the reason", false}, nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ECONNREFUSED) {
			return Destination{}, fmt.Errorf("open the journal: %w; name a log file with --log-file", err)
		}
		file = defaultLogFile
	}
	log, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return Destination{}, fmt.Errorf("open the log file: %w; name another file with --log-file", err)
	}
	return Destination{log, file + " has the reason", false}, nil
}

// isJournal reports whether f is the journal connection that systemd has set up for this process.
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

// openJournal connects to the journal. Each line written to the file becomes a journal entry.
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
