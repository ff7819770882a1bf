package fakekafka

import (
	"bytes"
	"context"
	"crypto/rand"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// StartInMemory is [StartCluster] for a synctest bubble. The options let a client reach the cluster.
func StartInMemory(t testing.TB, clusterID string, brokers int) (*Cluster, []kgo.Opt) {
	t.Helper()
	n := &network{ids: map[[16]byte][16]byte{}}
	ports := []int{9092, 9093, 9094}[:brokers]
	c := startCluster(t, kfake.Ports(ports...), kfake.ClusterID(clusterID), kfake.ListenFn(n.listen))
	c.net = n
	return c, []kgo.Opt{kgo.Dialer(n.dial)}
}

// network is a network in memory that replaces the topic ids in each message. kfake takes them from a pool
// that all clusters of the process share, so they cannot depend on a seed.
type network struct {
	kfake.VirtualNetwork

	mu  sync.Mutex
	ids map[[16]byte][16]byte // in both directions
}

// replaceID returns the id that the clients see in the place of one of kfake's.
func (n *network) replaceID(own [16]byte) (public [16]byte) {
	rand.Read(public[:])
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ids[own], n.ids[public] = public, own
	return public
}

func (n *network) dial(ctx context.Context, kind, address string) (net.Conn, error) {
	c, err := n.DialContext(ctx, kind, address)
	return conn{c, n}, err
}

func (n *network) listen(kind, address string) (net.Listener, error) {
	l, err := n.Listen(kind, address)
	return listener{l, n}, err
}

type listener struct {
	net.Listener
	network *network
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return conn{c, l.network}, err
}

type conn struct {
	net.Conn
	network *network
}

// Write gets a whole message.
func (c conn) Write(message []byte) (int, error) {
	c.network.mu.Lock()
	replaced := bytes.Clone(message)
	for from, to := range c.network.ids {
		for at := 0; bytes.Contains(message[at:], from[:]); at += len(from) {
			at += bytes.Index(message[at:], from[:])
			copy(replaced[at:], to[:])
		}
	}
	c.network.mu.Unlock()
	return c.Conn.Write(replaced)
}
