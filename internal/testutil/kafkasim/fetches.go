package kafkasim

import (
	"errors"
	"net/rpc"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// fetchesVariable tells the test binary to be a [FetchServer] instead of running tests.
const fetchesVariable = "TIERFS_TEST_KAFKASIM_FETCHES"

// FetchOptions describe a [FetchServer].
type FetchOptions struct {
	Dir      string   // its own directory, outside the mount
	Segments []string // the paths of the .log files
	// Kafka45 selects the jar and the behavior of Kafka 4.5, which survives EAGAIN under TLS, and takes a
	// failed send for a broken disk.
	Kafka45 bool
}

// A Region is a range of a segment.
type Region struct {
	Path         string
	Offset, Size int64
}

// A Send is the transfer of a region to a client.
type Send struct {
	Region
	TLS bool
}

// Result is the outcome of a send, a lookup or a check.
type Result struct {
	Data    []byte
	Delays  int    // how many calls have returned EAGAIN
	Failure string // the call and the error that ended the operation, or ""
}

// FetchState is what a [FetchServer] has experienced so far.
type FetchState struct {
	Delayed int    // how many sends have got EAGAIN
	Checks  int    // how many checks after failed sends have ended
	Halt    string // why Kafka would have halted or sent stale bytes, or ""
}

// FetchServer is a process with the threads of a broker that serve fetches: a network thread, a request
// handler and a scheduler thread. They have Kafka's names, and make Kafka's system calls on one
// descriptor of each segment. Its methods may be called concurrently.
type FetchServer struct {
	process *child.Process
	client  *rpc.Client
}

// StartFetchServer starts a server, and returns when it has opened its segments.
func StartFetchServer(o FetchOptions) (*FetchServer, error) {
	process, conn, err := startSelf(fetchesVariable)
	if err != nil {
		return nil, err
	}
	s := &FetchServer{process: process, client: rpc.NewClient(conn)}
	if err := s.client.Call("threads.Open", o, new(bool)); err != nil {
		return nil, errors.Join(err, s.Kill())
	}
	return s, nil
}

// Kill ends the server with SIGKILL, and with it all calls in flight.
func (s *FetchServer) Kill() error { return errors.Join(s.process.Kill(), s.client.Close()) }

// Send transfers a region on the network thread, which serves all sends in turn. It returns when the
// send is complete or has failed.
func (s *FetchServer) Send(send Send) (r Result, err error) {
	err = s.client.Call("threads.Send", send, &r)
	return r, err
}

// Lookup reads a region on the request handler, which repeats a read at once after EAGAIN.
func (s *FetchServer) Lookup(header Region) (r Result, err error) {
	err = s.client.Call("threads.Lookup", header, &r)
	return r, err
}

// Check reads a region on the scheduler thread, as Kafka 4.5 does after a failed plaintext send. EAGAIN
// ends the check.
func (s *FetchServer) Check(region Region) (r Result, err error) {
	err = s.client.Call("threads.Check", region, &r)
	return r, err
}

// State returns what the server has experienced so far.
func (s *FetchServer) State() (state FetchState, err error) {
	err = s.client.Call("threads.State", true, &state)
	return state, err
}

// ReadsDirectly reports whether the server's descriptor of a segment has O_DIRECT.
func (s *FetchServer) ReadsDirectly(path string) (direct bool, err error) {
	err = s.client.Call("threads.ReadsDirectly", path, &direct)
	return direct, err
}
