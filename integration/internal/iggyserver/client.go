package iggyserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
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
	// Persisted is the durability of the same name: the server syncs and flushes each batch.
	Persisted bool
	// SaveEvery is the number of messages after which the server flushes without Persisted, unless they fill
	// 1 MiB sooner; 0: each batch. The real server's default is 1024.
	SaveEvery int
	// Idempotent makes the simulator write each batch as one of an idempotent producer.
	Idempotent bool

	// These fields are for a real server.
	Program      string            // its path; "": the value of TIERFS_TEST_IGGY_SERVER
	Env          []string          // further settings
	TopicOptions map[string]string // further options of each new topic
	Cluster      Cluster           // nil for a single server
	Replica      int               // the index of the server in Cluster
}

func (c Config) withDefaults() Config {
	c.SegmentSize = cmp.Or(c.SegmentSize, 1<<20)
	c.MessageSize = cmp.Or(c.MessageSize, 1000)
	c.SaveEvery = max(c.SaveEvery, 1)
	return c
}

// PartitionDir returns the directory of partition 0 of a topic.
func (c Config) PartitionDir(topic int) string {
	return filepath.Join(c.Dir, "streams/0/topics", strconv.Itoa(topic), "partitions/0")
}

// Links returns the number of a topic's segments that the write-ahead log links.
func (c Config) Links(topic int) int {
	links, _ := filepath.Glob(filepath.Join(c.PartitionDir(topic), "prepares-*/segment-*.log")) // the pattern is valid
	return len(links)
}

// Request is a request to a server. Those that change a topic must not run in parallel with
// others that do.
type Request struct {
	ID int
	// Do is what to do with partition 0 of the topic:
	//
	//	create      make the topic
	//	add         make the topic with the lowest unused number, and return that as Reply.Topic
	//	send        append Count messages in batches of Batch; Offset is where the log continues, or 0 to ask for that
	//	poll        read from Offset until Count messages are there or one poll returns none
	//	consume     read Count messages after the consumer's stored offset, and store the last one's
	//	checkpoint  make the write-ahead log remove its links, except to the segment with the last message
	//	retain      delete the oldest segments, all but Count
	//	delete      delete the topic
	//	transfer    replace all segments by copies, as a replica does that was offline
	//
	// Only the simulator supports transfer and Time.
	Do     string
	Topic  int
	Count  int
	Batch  int
	Offset uint64
	// Life tells the messages of a topic from those of earlier topics with its number.
	Life uint64
	// Time is the one in the batches of a send, in microseconds; 0: now. Two servers that get the same sends
	// with the same times write the same logs, as replicas do.
	Time uint64
}

// Reply is the response to a request.
type Reply struct {
	ID    int
	Topic int
	Count int    // messages
	Next  uint64 // offset after the last one
	Took  time.Duration
	Error string
}

// Unavailable is part of the error for a partition that the server has refused at its startup.
const Unavailable = "503 Service Unavailable"

// PollLimit is the time after which the server gives up a poll.
const PollLimit = 10 * time.Second

// client is the connection to a server. The simulator and the real server each have an
// implementation.
type client interface {
	// Serves waits until the server serves.
	Serves(ctx context.Context) error
	// Do sends a request and waits for the response.
	Do(ctx context.Context, r Request) (Reply, error)
	disconnect()
}

// Server is a running server, or one that has ended.
type Server struct {
	client
	Process *child.Process
	Log     *child.Output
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
	s.disconnect()
	err := s.Process.Stop(time.Minute)
	return errors.Join(err, s.Process.Err(), s.Log.Close())
}

// Kill ends the server at once, if it has not ended.
func (s *Server) Kill() error { return errors.Join(s.Process.Kill(), s.Log.Close()) }
