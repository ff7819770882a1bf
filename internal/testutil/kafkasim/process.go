package kafkasim

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// An Identity says as whom a broker's process runs.
type Identity struct {
	vfs.User
	Groups []int // supplementary
	Umask  int
}

// Ordinary returns the identity that owns a log directory, and whose files everyone can read. That is the
// user nobody, or the calling user if that is not root.
func Ordinary() Identity {
	const nobody = 65534
	if os.Geteuid() != 0 {
		return Identity{User: vfs.User{UID: os.Geteuid(), GID: os.Getegid()}, Umask: 0o022}
	}
	return Identity{User: vfs.User{UID: nobody, GID: nobody}, Umask: 0o022}
}

// brokerVariable tells the test binary to be a [Broker] instead of running tests.
const brokerVariable = "TIERFS_TEST_KAFKASIM"

// launch is the first message to a broker's process.
type launch struct {
	Options Options
	As      Identity
}

// Start starts a broker in a process of its own, and returns when it has loaded its logs.
func Start(as Identity, o Options) (*Broker, error) {
	process, conn, err := startSelf(brokerVariable)
	if err != nil {
		return nil, err
	}
	requests, replies := gob.NewEncoder(conn), gob.NewDecoder(conn)

	b := &Broker{
		exchange: func(r request) (rep reply, _ error) {
			if err := requests.Encode(&r); err != nil {
				return rep, fmt.Errorf("send %T to the broker: %w", r, err)
			}
			if err := replies.Decode(&rep); err != nil {
				return rep, fmt.Errorf("the broker's reply to %T: %w", r, err)
			}
			return rep, nil
		},
		kill: sync.OnceValue(func() error { return errors.Join(process.Kill(), conn.Close()) }),
	}
	if err := requests.Encode(launch{o, as}); err != nil {
		return nil, errors.Join(err, b.Kill())
	}
	return start(b, o)
}

// pipes joins the two directions of a connection.
type pipes struct {
	io.ReadCloser
	io.WriteCloser
}

func (p pipes) Close() error { return errors.Join(p.ReadCloser.Close(), p.WriteCloser.Close()) }

// startSelf starts the test binary with a variable that [Main] knows, and connects to its standard input
// and output.
func startSelf(variable string) (*child.Process, pipes, error) {
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, pipes{}, err
	}
	defer stdin.Close()
	replies, stdout, err := os.Pipe()
	if err != nil {
		return nil, pipes{}, errors.Join(err, requests.Close())
	}
	defer stdout.Close()
	conn := pipes{replies, requests}

	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), variable+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, os.Stderr
	process, err := child.Start(cmd)
	if err != nil {
		return nil, pipes{}, errors.Join(err, conn.Close())
	}
	return process, conn, nil
}

// Main makes this process a broker if [Start] or [StartFetchServer] has started it, and otherwise
// returns.
func Main() {
	registerRequests()
	var err error
	switch {
	case os.Getenv(brokerVariable) != "":
		err = serveProcess()
	case os.Getenv(fetchesVariable) != "":
		err = serveFetches()
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "simulated broker:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serveProcess passes the requests on the standard input to a broker.
func serveProcess() error {
	requests, replies := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	var l launch
	if err := requests.Decode(&l); err != nil {
		return err
	}
	syscall.Umask(l.As.Umask)
	if err := errors.Join(syscall.Setgroups(l.As.Groups), syscall.Setgid(l.As.GID), syscall.Setuid(l.As.UID)); err != nil {
		return err
	}

	b := run(vfs.OS(), l.Options)
	defer b.Kill()
	for {
		var r request
		err := requests.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		rep, err := b.exchange(r)
		if err := errors.Join(err, replies.Encode(rep)); err != nil {
			return err
		}
	}
}
