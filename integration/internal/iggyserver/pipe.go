package iggyserver

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// asServer makes a program that calls Main a server; its value is the Config.
const asServer = "TIERFS_TEST_IGGY"

// pipeClient exchanges JSON lines with the simulator.
type pipeClient struct {
	server *Server

	mu    sync.Mutex // guards what follows
	in    io.WriteCloser
	last  int
	calls map[int]chan Reply
}

// Launch starts the simulator, without waiting for it. Its log is written to dir.
func Launch(dir string, config Config) (*Server, error) {
	set, err := json.Marshal(config.withDefaults())
	if err != nil {
		return nil, err
	}
	out, replies, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer replies.Close()
	cmd := exec.Command("/proc/self/exe") // another user may be unable to reach the program's own path
	cmd.Env = append(os.Environ(), asServer+"="+string(set))
	cmd.Stdout = replies
	c := &pipeClient{calls: map[int]chan Reply{0: make(chan Reply, 1)}}
	c.in, err = cmd.StdinPipe()
	if err == nil {
		c.server, err = run(dir, config, cmd)
	}
	if err != nil {
		return nil, errors.Join(err, out.Close())
	}
	c.server.client = c
	go c.receive(out)
	return c.server, nil
}

// receive passes each reply to its caller until the server exits.
func (c *pipeClient) receive(out io.ReadCloser) {
	defer out.Close()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var r Reply
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			continue
		}
		c.mu.Lock()
		call := c.calls[r.ID]
		delete(c.calls, r.ID)
		c.mu.Unlock()
		if call != nil {
			call <- r
		}
	}
}

func (c *pipeClient) Serves(ctx context.Context) error {
	c.mu.Lock()
	ready := c.calls[0]
	c.mu.Unlock()
	if ready == nil {
		return nil
	}
	_, err := c.await(ctx, "start", ready)
	return err
}

// disconnect does nothing, because the pipe ends with the process.
func (c *pipeClient) disconnect() {}

func (c *pipeClient) await(ctx context.Context, what string, call chan Reply) (Reply, error) {
	select {
	case r := <-call:
		if r.Error != "" {
			return r, fmt.Errorf("%s: %s", what, r.Error)
		}
		return r, nil
	case <-c.server.Process.Done():
		return Reply{}, c.server.ended(what)
	case <-ctx.Done():
		return Reply{}, fmt.Errorf("%s: %w", what, context.Cause(ctx))
	}
}

func (c *pipeClient) Do(ctx context.Context, r Request) (Reply, error) {
	call := make(chan Reply, 1)
	c.mu.Lock()
	c.last++
	r.ID = c.last
	c.calls[r.ID] = call
	line, err := json.Marshal(r)
	if err == nil {
		_, err = c.in.Write(append(line, '\n'))
	}
	c.mu.Unlock()
	if err != nil {
		return Reply{}, fmt.Errorf("%s: %w: %s", r.Do, err, c.server.Log.Tail(3))
	}
	return c.await(ctx, r.Do, call)
}
