package transport

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	// headStart is how long a name server has before the next one gets the same query.
	headStart = time.Second
	// shortHeadStart replaces headStart for silentFor after a server has missed it, because a lookup
	// makes one query after another for each search domain. silentFor covers little more than that
	// lookup: the server may have lost one packet, and the next one may not know private names.
	shortHeadStart = 50 * time.Millisecond
	silentFor      = 3 * time.Second
)

// Resolver returns a resolver that repeats an unanswered query after a second, at the next name
// server of /etc/resolv.conf, and takes the first response. Go's own resolver waits 5 s for each
// server and search domain, which is longer than most requests may take.
func Resolver() *net.Resolver {
	f := &failover{servers: configuredServers, missed: map[string]time.Time{}}
	return &net.Resolver{Dial: f.dial}
}

// configuredServers returns the name servers that Go's resolver uses.
func configuredServers() (servers []string) {
	content, _ := os.ReadFile("/etc/resolv.conf") // without the file, there is no other server
	for line := range strings.Lines(string(content)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0] != "nameserver" {
			continue
		}
		if _, err := netip.ParseAddr(fields[1]); err == nil {
			servers = append(servers, net.JoinHostPort(fields[1], "53"))
		}
	}
	return servers[:min(len(servers), 3)]
}

// failover has what the queries of a resolver share.
type failover struct {
	servers func() []string

	mu     sync.Mutex
	missed map[string]time.Time // when each server last missed headStart; guarded by mu
}

// dial opens the connection for one query.
func (f *failover) dial(ctx context.Context, network, server string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, server)
	udp, isUDP := conn.(*net.UDPConn)
	if !isUDP {
		return conn, err
	}

	e := &exchange{UDPConn: udp, failover: f, server: server}
	e.ctx, e.cancel = context.WithCancel(ctx)
	return e, nil
}

// await waits for the head start of a server, and reports whether ctx is still active. hurry allows
// the short head start.
func (f *failover) await(ctx context.Context, server string, hurry bool) bool {
	f.mu.Lock()
	silent := time.Since(f.missed[server]) < silentFor
	f.mu.Unlock()

	delay := headStart
	if silent && hurry {
		delay = shortHeadStart
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(delay):
	}

	if !silent {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.missed[server] = time.Now()
	}
	return true
}

// exchange is the connection for one query to one server. Its response may come from another server.
type exchange struct {
	*net.UDPConn
	failover *failover
	server   string

	ctx      context.Context // ends at Close
	cancel   context.CancelFunc
	work     sync.WaitGroup
	response atomic.Pointer[[]byte] // to a repeated query
}

// Write sends the query.
func (e *exchange) Write(query []byte) (int, error) {
	query = bytes.Clone(query)
	e.work.Go(func() { e.repeat(query) })
	return e.UDPConn.Write(query)
}

// repeat sends the query to one server after another. A lone server gets it again, because a packet
// may have been lost, or the address may belong to a load balancer.
func (e *exchange) repeat(query []byte) {
	servers := e.failover.servers()
	if !slices.Contains(servers, e.server) {
		servers = []string{e.server}
	}

	i := slices.Index(servers, e.server)
	for asked := 1; e.failover.await(e.ctx, servers[i], asked < len(servers)); asked++ {
		i = (i + 1) % len(servers)
		server := servers[i]
		e.work.Go(func() { e.ask(server, query) })
	}
}

// ask passes the response of a server to Read. It ignores failures, because a slower server may
// still succeed.
func (e *exchange) ask(server string, query []byte) {
	conn, err := new(net.Dialer).DialContext(e.ctx, "udp", server)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(e.ctx, func() { conn.Close() })()

	if _, err := conn.Write(query); err != nil {
		return
	}
	response := make([]byte, 4096)
	n, err := conn.Read(response)
	if err != nil {
		return
	}

	response = response[:n]
	if isConclusive(response) {
		e.response.Store(&response)
		_ = e.SetReadDeadline(time.Now()) // interrupts Read, unless the exchange is closed already
	}
}

// isConclusive reports whether a response has the records, or says that there are none.
func isConclusive(response []byte) bool {
	h, err := new(dnsmessage.Parser).Start(response)
	if err != nil {
		return false
	}
	resolved := h.RCode == dnsmessage.RCodeSuccess && (h.RecursionAvailable || h.Authoritative)
	return resolved || h.RCode == dnsmessage.RCodeNameError
}

// Read returns the first response. The resolver checks that it matches the query.
func (e *exchange) Read(p []byte) (int, error) {
	n, err := e.UDPConn.Read(p)
	if err == nil {
		return n, nil
	}

	response := e.response.Swap(nil)
	if response == nil {
		return 0, err
	}
	return copy(p, *response), nil
}

// Close ends the repeated queries, and waits for them.
func (e *exchange) Close() error {
	e.cancel()
	e.work.Wait()
	return e.UDPConn.Close()
}
