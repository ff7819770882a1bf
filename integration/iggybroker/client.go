package iggybroker

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/tierfs/tierfs/integration/child"
)

// asServer makes a program that calls Main a server; its value is the Config.
const asServer = "TIERFS_TEST_IGGY"

// Config is that of a server.
type Config struct {
	Dir         string // system.path
	SegmentSize int64  // bytes; 0: 1 MiB
	MessageSize int    // bytes; 0: 1000
	// Persisted is the durability of the same name: the server syncs each flush, and each file when
	// it begins a new one.
	Persisted bool
	// ReadsAll makes a startup read every segment completely, as releases after 0.9 do without
	// Persisted.
	ReadsAll bool
	// Idempotent makes each batch one of an idempotent producer, which releases from 0.11.1 on record
	// in the batch header.
	Idempotent bool
}

// Request is one that a server answers. Those that change a topic must not run in parallel with
// others that do.
type Request struct {
	ID int
	// Do is what to do with partition 0 of the topic:
	//
	//	create    make the topic
	//	send      append Count messages in batches of Batch, flushed together
	//	poll      read from Offset until Count messages are there or one poll answers with none
	//	retain    delete the oldest segments, all but Count
	//	purge     delete all messages
	//	delete    delete the topic
	//	transfer  replace all segments by copies, as a replica does that was offline
	//	backup    link all files into another directory; restore: and back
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

// Reply is the answer to a request.
type Reply struct {
	ID    int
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

// Server is a running server, or one that has ended.
type Server struct {
	Process *child.Process
	Log     *child.Output

	mu    sync.Mutex // guards what follows
	in    io.WriteCloser
	last  int
	calls map[int]chan Reply
}

// Start starts a server and returns when it serves. An error includes the server's output. The log
// is written to dir.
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

// Launch is Start without waiting.
func Launch(dir string, config Config) (*Server, error) {
	set, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}
	s := &Server{calls: map[int]chan Reply{0: make(chan Reply, 1)}}
	if s.Log, err = child.NewOutput(filepath.Join(dir, "iggy.log")); err != nil {
		return nil, err
	}
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), asServer+"="+string(set))
	cmd.Stderr = s.Log
	out, replies, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.Stdout = replies
	if s.in, err = cmd.StdinPipe(); err == nil {
		s.Process, err = child.Start(cmd)
	}
	_ = replies.Close()
	if err != nil {
		return nil, errors.Join(err, out.Close())
	}
	go s.receive(out)
	return s, nil
}

// receive passes each reply to its caller until the server exits.
func (s *Server) receive(out io.ReadCloser) {
	defer out.Close()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var r Reply
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			continue
		}
		s.mu.Lock()
		call := s.calls[r.ID]
		delete(s.calls, r.ID)
		s.mu.Unlock()
		if call != nil {
			call <- r
		}
	}
}

// Serves waits until the server serves.
func (s *Server) Serves(ctx context.Context) error {
	s.mu.Lock()
	ready := s.calls[0]
	s.mu.Unlock()
	if ready == nil {
		return nil
	}
	_, err := s.await(ctx, "start", ready)
	return err
}

func (s *Server) await(ctx context.Context, what string, call chan Reply) (Reply, error) {
	select {
	case r := <-call:
		if r.Error != "" {
			return r, fmt.Errorf("%s: %s", what, r.Error)
		}
		return r, nil
	case <-s.Process.Done():
		return Reply{}, fmt.Errorf("%s: the server has ended: %v: %s", what, s.Process.Err(), s.Log.Tail(3))
	case <-ctx.Done():
		return Reply{}, fmt.Errorf("%s: %w", what, context.Cause(ctx))
	}
}

// Do sends a request and waits for the answer.
func (s *Server) Do(ctx context.Context, r Request) (Reply, error) {
	call := make(chan Reply, 1)
	s.mu.Lock()
	s.last++
	r.ID = s.last
	s.calls[r.ID] = call
	line, err := json.Marshal(r)
	if err == nil {
		_, err = s.in.Write(append(line, '\n'))
	}
	s.mu.Unlock()
	if err != nil {
		return Reply{}, fmt.Errorf("%s: %w: %s", r.Do, err, s.Log.Tail(3))
	}
	return s.await(ctx, r.Do, call)
}

// Stop lets the server write its buffered data and waits for it to exit.
func (s *Server) Stop() error {
	err := s.Process.Stop(time.Minute)
	return errors.Join(err, s.Process.Err(), s.Log.Close())
}

// Kill ends the server at once, if it has not ended.
func (s *Server) Kill() error { return errors.Join(s.Process.Kill(), s.Log.Close()) }
