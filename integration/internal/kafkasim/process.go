package kafkasim

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// User is the user id and the group id of an ordinary broker, and owns its log directory.
const User = 65534

// An Identity says as whom a broker runs.
type Identity struct {
	UID, GID int
	Groups   []int // supplementary
	Umask    int
}

// Ordinary returns the identity of [User], whose files everyone can read.
func Ordinary() Identity { return Identity{UID: User, GID: User, Umask: 0o022} }

// dirVariable tells the test binary to serve a log directory instead of running tests.
const dirVariable = "TIERFS_TEST_KAFKASIM"

// A Halt is the error with which a broker has ended, or has refused to start.
type Halt struct {
	Message    string
	Path       string // the file that the message blames; empty if another start may succeed
	Permission bool   // the broker may not access that file
}

func (h *Halt) Error() string { return h.Message }

// Log describes a partition's log as the broker has it in memory.
type Log struct {
	Start, End uint64
	Segments   []uint64 // base offsets
}

// Broker is a running broker. It is not safe for concurrent use. Every method returns a [*Halt] if
// the broker has halted.
type Broker struct {
	Logs map[string]Log // by partition, as of the last call

	process  *child.Process
	pipes    []*os.File
	requests *gob.Encoder
	replies  *gob.Decoder
}

// request is an operation of a broker. Each type of request is in requests.go.
type request interface{ apply(*logDir) error }

type reply struct {
	Logs map[string]Log
	Data []byte
	Halt *Halt
}

// Start starts a broker on dir, and returns when it has loaded its logs. topicIDs has the topic id
// of each partition that is assigned to the broker. The broker creates those that it lacks.
func Start(dir string, as Identity, topicIDs map[string]string) (*Broker, error) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), dirVariable+"="+dir)
	cmd.Stderr = os.Stderr

	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	replies, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, requests.Close())
	}
	cmd.Stdin, cmd.Stdout = stdin, stdout
	process, err := child.Start(cmd)
	if err := errors.Join(err, stdout.Close()); err != nil {
		return nil, errors.Join(err, requests.Close(), replies.Close())
	}

	b := &Broker{
		process: process, pipes: []*os.File{requests, replies},
		requests: gob.NewEncoder(requests), replies: gob.NewDecoder(replies),
	}
	if err := b.do(startRequest{as, topicIDs}); err != nil {
		return nil, errors.Join(err, b.Kill())
	}
	return b, nil
}

// Kill ends the broker with SIGKILL, unless it has ended already.
func (b *Broker) Kill() error {
	err := b.process.Kill()
	for _, pipe := range b.pipes {
		err = errors.Join(err, pipe.Close())
	}
	b.pipes = nil
	return err
}

func (b *Broker) do(r request) error {
	_, err := b.call(r)
	return err
}

func (b *Broker) call(r request) ([]byte, error) {
	if err := b.requests.Encode(&r); err != nil {
		return nil, fmt.Errorf("send %T to the broker: %w", r, err)
	}
	var rep reply
	if err := b.replies.Decode(&rep); err != nil {
		return nil, fmt.Errorf("the broker's reply to %T: %w", r, err)
	}
	b.Logs = rep.Logs
	if rep.Halt != nil {
		return nil, rep.Halt
	}
	return rep.Data, nil
}

// Main makes this process a broker if [Start] or [StartFetchServer] has started it, and otherwise
// returns.
func Main() {
	registerRequests()
	var err error
	switch dir := os.Getenv(dirVariable); {
	case dir != "":
		err = serve(dir)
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

func serve(dir string) error {
	d := &logDir{root: dir, logs: map[string]*log{}}
	go d.schedule()

	requests, replies := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var r request
		err := requests.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := replies.Encode(d.handle(r)); err != nil {
			return err
		}
	}
}

func (d *logDir) handle(r request) reply {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.data = nil
	if d.failure == nil {
		d.failure = r.apply(d)
	}

	rep := reply{Logs: map[string]Log{}, Data: d.data, Halt: haltOf(d.failure)}
	for name, l := range d.logs {
		rep.Logs[name] = l.describe()
	}
	return rep
}

func haltOf(err error) *Halt {
	if err == nil {
		return nil
	}
	h := &Halt{Message: err.Error(), Permission: errors.Is(err, fs.ErrPermission)}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		h.Path = e.Path
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		h.Path = e.New
	}
	return h
}

// malformed is the error for a file whose content Kafka rejects.
func malformed(path string) error {
	return &fs.PathError{Op: "parse", Path: path, Err: errors.New("malformed content")}
}
