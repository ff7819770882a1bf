package iggyserver

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// Config is that of a server.
type Config struct {
	Dir         string // the data directory
	SegmentSize int64  // bytes; 0: 1 MiB
	MessageSize int    // bytes; 0: 1000
	User        uint32 // the server's user and group id; 0: those of the caller
	// SaveEvery is the number of messages that the real server collects before it writes them; 0: it
	// writes each batch. The simulator follows [Request.Flush] instead.
	SaveEvery int
	// Persisted is the durability of the same name: the server syncs each flush, and each file when
	// it begins a new one.
	Persisted bool
	// ReadsAll makes a startup read every segment completely, as releases after 0.9 do without
	// Persisted.
	ReadsAll bool
	// Idempotent makes each batch one of an idempotent producer, which protocols from 0.11.1 on record
	// in the batch header.
	Idempotent bool
}

// Request is a request to a server. Those that change a topic must not run in parallel with
// others that do.
type Request struct {
	ID int
	// Do is what to do with partition 0 of the topic:
	//
	//	create    make the topic
	//	add       make the topic with the lowest unused number, and return that as Reply.Topic
	//	send      append Count messages in batches of Batch, flushed together
	//	poll      read from Offset until Count messages are there or one poll returns none
	//	consume   read Count messages after the consumer's stored offset, and store the last one's
	//	retain    delete the oldest segments, all but Count
	//	purge     delete all messages
	//	delete    delete the topic
	//	transfer  replace all segments by copies, as a replica does that was offline
	//	backup    link all files into another directory; restore: and back
	//
	// Only the simulator supports transfer, backup, restore, Flush, Time and Batches.
	Do     string
	Topic  int
	Count  int
	Batch  int
	Offset uint64
	// Flush is how many messages of a send are written at once, a multiple of Batch; 0: all. Time
	// is the one in their batches, in microseconds; 0: now. Two servers that get the same sends
	// with the same times write the same logs, as replicas do. Their indexes have an entry for each
	// flush.
	Flush int
	Time  uint64
	// Batches has the message count of each batch of a send. It replaces Count, Batch and Flush.
	Batches []int
}

// Reply is the response to a request.
type Reply struct {
	ID    int
	Topic int
	Count int    // messages
	Next  uint64 // offset after the last one
	Took  time.Duration
	Error string
	// Reading is the part of Took in which a poll read from files.
	Reading time.Duration
	// Rolled is set if a send has filled a segment. Closing is the part of Took spent closing the
	// segment's files. Dirty is the number of bytes of its log that the kernel had not yet written
	// back to the file system or to tierfs.
	Rolled  bool
	Closing time.Duration
	Dirty   int64
}

// client is the connection to a server. The simulator and the real server each have an
// implementation.
type client interface {
	// Serves waits until the server serves.
	Serves(ctx context.Context) error
	// Do sends a request and waits for the response.
	Do(ctx context.Context, r Request) (Reply, error)
}

// Server is a running server, or one that has ended.
type Server struct {
	client
	Process *child.Process
	Log     *child.Output
}

// Start starts the simulator and returns when it serves. An error includes the server's output. The
// log is written to dir.
func Start(ctx context.Context, dir string, config Config) (*Server, error) {
	s, err := Launch(dir, config)
	if err != nil {
		return nil, err
	}
	if err := s.Serves(ctx); err != nil {
		return nil, errors.Join(err, s.Kill())
	}
	return s, nil
}

// run starts a server's process as the configured user, with its output in a log in dir.
func run(dir string, config Config, cmd *exec.Cmd) (*Server, error) {
	log, err := child.NewOutput(filepath.Join(dir, "iggy.log"))
	if err != nil {
		return nil, err
	}
	cmd.Stderr = log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if config.User != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: config.User, Gid: config.User}}
	}
	process, err := child.Start(cmd)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return &Server{Process: process, Log: log}, nil
}

// ended returns the error for a request to a server that has exited.
func (s *Server) ended(request string) error {
	return fmt.Errorf("%s: the server has ended: %v: %s", request, s.Process.Err(), s.Log.Tail(10))
}

// Stop lets the server write its buffered data and waits for it to exit.
func (s *Server) Stop() error {
	err := s.Process.Stop(time.Minute)
	return errors.Join(err, s.Process.Err(), s.Log.Close())
}

// Kill ends the server at once, if it has not ended.
func (s *Server) Kill() error { return errors.Join(s.Process.Kill(), s.Log.Close()) }
