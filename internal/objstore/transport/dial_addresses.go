package transport

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// stagger is how long the first attempt runs alone. Each further attempt runs longer before the
	// next one begins, so that a slow link does not get one for every address.
	stagger = 300 * time.Millisecond
	// avoidFor is how long an address that has failed comes after the others.
	avoidFor = time.Minute
)

// order returns the addresses in the order in which to try them: those that have not failed, then
// those of the IP version that the resolver prefers, and otherwise at random.
func (d *Dialer) order(ips []net.IPAddr, port string) (addresses []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.failed, func(_ string, at time.Time) bool { return time.Since(at) >= avoidFor })

	rank := func(ip net.IPAddr) (rank int) {
		if _, failed := d.failed[net.JoinHostPort(ip.String(), port)]; failed {
			rank += 2
		}
		if !sameVersion(ip, ips[0]) {
			rank++
		}
		return rank
	}
	sorted := slices.Clone(ips)
	rand.Shuffle(len(sorted), func(i, j int) { sorted[i], sorted[j] = sorted[j], sorted[i] })
	slices.SortStableFunc(sorted, func(a, b net.IPAddr) int { return rank(a) - rank(b) })

	// The second attempt uses the other version, because a network often drops all packets of one.
	other := slices.IndexFunc(sorted, func(ip net.IPAddr) bool { return !sameVersion(ip, sorted[0]) })
	if other > 1 {
		sorted[1], sorted[other] = sorted[other], sorted[1]
	}

	for _, ip := range sorted {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	return addresses
}

func sameVersion(a, b net.IPAddr) bool { return (a.IP.To4() == nil) == (b.IP.To4() == nil) }

// avoid records that addresses have failed.
func (d *Dialer) avoid(addresses ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, address := range addresses {
		d.failed[address] = time.Now()
	}
}

// attempt is the result of connecting to one address.
type attempt struct {
	index int
	conn  net.Conn
	err   error
}

// race returns the first connection that succeeds. It tries the next address whenever an attempt
// fails or is late. Without addresses, both results are nil.
func (d *Dialer) race(ctx context.Context, addresses []string, connect connector) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan attempt)
	errs := make([]error, len(addresses))
	started, pending := 0, 0
	defer func() {
		cancel()
		for range pending {
			if loser := <-results; loser.err == nil {
				loser.conn.Close()
			}
		}
	}()

	for started < len(addresses) || pending > 0 {
		var late <-chan time.Time
		if index := started; index < len(addresses) {
			go func() {
				conn, err := connect(ctx, addresses[index])
				results <- attempt{index, conn, err}
			}()
			started++
			pending++
			late = time.After(time.Duration(started) * stagger)
		}

		select {
		case <-late:
		case a := <-results:
			pending--
			if a.err == nil {
				d.avoid(addresses[:a.index]...) // each has failed or been overtaken
				return a.conn, nil
			}
			errs[a.index] = a.err
		}
	}
	return nil, mostUseful(errs)
}

// mostUseful returns the first error of an address that has accepted the connection, such as one of
// TLS. Otherwise it returns the first error, because a later address may have an IP version that
// this machine lacks.
func mostUseful(errs []error) error {
	for _, err := range errs {
		op, ok := errors.AsType[*net.OpError](err)
		if !ok || op.Op != "dial" {
			return err
		}
	}
	return cmp.Or(errs...)
}

// watchedConn calls fail if the connection ends before the server has sent a byte, as at a load
// balancer whose backend is down.
type watchedConn struct {
	net.Conn
	fail           func()
	sent, received atomic.Bool
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.received.Store(true)
	}
	c.check(err)
	return n, err
}

func (c *watchedConn) Write(p []byte) (int, error) {
	c.sent.Store(true)
	n, err := c.Conn.Write(p)
	c.check(err)
	return n, err
}

func (c *watchedConn) check(err error) {
	if err == nil || c.received.Load() {
		return
	}

	closedUnused := errors.Is(err, net.ErrClosed) && !c.sent.Load()
	if !closedUnused {
		c.fail()
	}
}
