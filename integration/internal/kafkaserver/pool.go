package kafkaserver

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Pool lends clients to tests and JVMs to brokers, each to one borrower at a time. Idle ones are
// reused, because they have already started and compiled their code. Pool is safe for concurrent
// use.
type Pool struct {
	install Install
	dir     string

	mu    sync.Mutex // guards what follows
	made  int
	idle  []*Driver
	hosts []*host // that are idle
}

// idleHosts is the maximum number of idle broker JVMs. Each takes about 250 MB.
const idleHosts = 5

// NewPool makes an empty pool. The clients' logs go to dir.
func NewPool(install Install, dir string) *Pool { return &Pool{install: install, dir: dir} }

// Get returns an idle client, or starts one.
func (p *Pool) Get() (*Driver, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		d := p.idle[last]
		p.idle = p.idle[:last]
		p.mu.Unlock()
		return d, nil
	}
	p.mu.Unlock()
	dir, err := p.newDir()
	if err != nil {
		return nil, err
	}
	return StartDriver(p.install, dir, "")
}

// newDir makes a directory for a process.
func (p *Pool) newDir() (string, error) {
	p.mu.Lock()
	p.made++
	dir := filepath.Join(p.dir, "jvm-"+strconv.Itoa(p.made))
	p.mu.Unlock()
	return dir, os.MkdirAll(dir, 0o755)
}

// host returns an idle JVM that this broker has not had yet, or starts one.
func (p *Pool) host(b *Broker, heap string) (*host, error) {
	p.mu.Lock()
	for i := len(p.hosts) - 1; i >= 0; i-- {
		if h := p.hosts[i]; h.heap == heap && !h.served[b] && h.process.Running() {
			p.hosts = slices.Delete(p.hosts, i, i+1)
			p.mu.Unlock()
			return h, nil
		}
	}
	p.mu.Unlock()
	dir, err := p.newDir()
	if err != nil {
		return nil, err
	}
	return startHost(p.install, dir, heap)
}

// takeBack takes an idle JVM back, and ends one if there are too many.
func (p *Pool) takeBack(h *host) error {
	p.mu.Lock()
	p.hosts = append(p.hosts, h)
	var last *host
	if len(p.hosts) > idleHosts {
		last = p.hosts[0]
		p.hosts = p.hosts[1:]
	}
	p.mu.Unlock()
	if last == nil {
		return nil
	}
	return last.end()
}

// Put returns a client to the pool. A client with a request in flight is closed instead, so that
// none of its records can reach the next test's broker.
func (p *Pool) Put(d *Driver) error {
	if !d.idle() {
		return d.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout())
	defer cancel()
	if _, err := d.Do(ctx, "forget"); err != nil {
		return errors.Join(err, d.Close())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, d)
	return nil
}

// Close stops the idle clients and JVMs.
func (p *Pool) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for _, d := range p.idle {
		errs = append(errs, d.Close())
	}
	for _, h := range p.hosts {
		errs = append(errs, h.end())
	}
	p.idle = nil
	p.hosts = nil
	return errors.Join(errs...)
}
