package kafkaapi

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/wire"
)

// storeTimeout is how long a request waits for the store. It is well below the 30 s after which clients
// give up a connection. The downloads continue for the next request.
const storeTimeout = 10 * time.Second

// slowRequest is the duration from which a request is assumed to wait for the store.
const slowRequest = 2 * time.Second

// Options configure a server.
type Options struct {
	Bucket *follow.Bucket
	Peers  Peers
	// Groups is nil unless this server coordinates them.
	Groups *Groups
	// Admit is [wire.Options.Admit].
	Admit func(net.Conn) error
	// Users is nil if every client may read every topic. See also [Server.SetUsers].
	Users Users
	// Memory is the number of bytes for the requests and responses of all connections.
	Memory int64
	// Served is called with the number of bytes of each partition's batches in a response.
	Served func(topic string, bytes int)
	Log    *slog.Logger
}

// route is a kind of request with its handler.
type route struct {
	wire.API
	handle func(*session, context.Context, *wire.Call) (kmsg.Response, error)
}

// newRoute returns the route of the requests that a handler takes, in a range of versions.
func newRoute[R kmsg.Request](least, most int16, handle func(*session, context.Context, R) (kmsg.Response, error)) route {
	var none R // the key does not depend on the value
	return route{
		API: wire.API{Key: kmsg.Key(none.Key()), Min: least, Max: most},
		handle: func(s *session, ctx context.Context, call *wire.Call) (kmsg.Response, error) {
			return handle(s, ctx, call.Request.(R))
		},
	}
}

// routes returns the supported requests. Clients infer features from the versions: librdkafka reads
// today's batches only from a server with Produce 3, and Java trusts leader epochs from Metadata 9 on.
func routes() []route {
	return []route{
		newRoute(0, 13, (*session).metadata),
		newRoute(0, 2, (*session).describeCluster),
		newRoute(0, 4, (*session).describeConfigs),
		newRoute(0, 3, (*session).describeACLs),
		newRoute(4, 18, (*session).fetch),
		newRoute(0, 11, (*session).listOffsets),
		newRoute(0, 4, (*session).offsetForLeaderEpoch),
		newRoute(0, 6, (*session).findCoordinator),
		newRoute(0, 9, (*session).joinGroup),
		newRoute(0, 5, (*session).syncGroup),
		newRoute(0, 4, (*session).heartbeat),
		newRoute(0, 5, (*session).leaveGroup),
		newRoute(1, 10, (*session).offsetCommit),
		newRoute(1, 10, (*session).offsetFetch),
		newRoute(0, 5, (*session).listGroups),
		newRoute(0, 6, (*session).describeGroups),
		newRoute(0, 3, (*session).deleteGroups),
		newRoute(3, 8, (*session).produce),
		newRoute(0, 1, (*session).initProducerID),
	}
}

// Server serves the topics of a bucket. It is safe for concurrent use.
type Server struct {
	*wire.Server
	routes []route
	groups *Groups // may be nil
	users  atomic.Pointer[Users]
	// These limit the log lines about the file of offsets, and about two kinds of commits.
	storageLog, staleLog, aheadLog *rate.Sometimes

	mu       sync.Mutex // guards the fields below, and changes of users
	sessions map[*session]bool
	readers  map[readerKey]*reader
}

// New returns a server.
func New(o Options) *Server {
	limited := func() *rate.Sometimes { return &rate.Sometimes{Interval: time.Minute} }
	server := &Server{
		routes: routes(), groups: o.Groups, sessions: map[*session]bool{}, readers: map[readerKey]*reader{},
		storageLog: limited(), staleLog: limited(), aheadLog: limited(),
	}
	server.users.Store(&o.Users)
	o.Groups.setUsers(o.Users)

	w := wire.Options{Admit: o.Admit, Memory: o.Memory, Log: o.Log}
	for _, r := range server.routes {
		w.APIs = append(w.APIs, r.API)
	}
	w.NewHandler = func(client wire.Client) (wire.Handler, func()) {
		s := &session{Options: &o, Server: server, client: client, fetched: map[partitionName]string{}}
		s.open()
		return s.handle, s.close
	}
	if o.Users != nil {
		w.Authenticate = func(ctx context.Context, name, password string) bool {
			return server.users.Load().authenticate(ctx, name, password)
		}
	}

	server.Server = wire.New(w)
	return server
}

// SetUsers replaces the users of a server that has some. It closes the connections of those who
// were removed, or whose password has changed. New globs apply from the next request on.
func (s *Server) SetUsers(users Users) {
	defer s.groups.setUsers(users) // after the disconnects, and without the lock, because it waits for a commit
	s.mu.Lock()
	defer s.mu.Unlock()
	before := *s.users.Swap(&users)
	for one := range s.sessions {
		if name := one.client.User; !users[name].hasPasswordOf(before[name]) {
			one.client.Disconnect()
		}
	}
}

// session is the state of one connection.
type session struct {
	*Options
	*Server

	reader *reader // nil before the first request
	client wire.Client
	call   *wire.Call // the one in progress
	// extendSession is nil unless a member of a group uses the connection.
	extendSession func()
	// fetched has the ids of the topics that the connection has read.
	fetched map[partitionName]string
}

type partitionName struct {
	topic  string
	number int32
}

func (s *session) open() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions[s] = true
}

func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, s)
	s.releaseReader()
}

// user returns nil if the server has no such user now.
func (s *session) user() *user { return (*s.users.Load())[s.client.User] }

func (s *session) handle(ctx context.Context, call *wire.Call) (kmsg.Response, error) {
	i := slices.IndexFunc(s.routes, func(r route) bool { return int16(r.Key) == call.Request.Key() })
	if i < 0 {
		return nil, fmt.Errorf("an unexpected %s request", kmsg.NameForKey(call.Request.Key()))
	}

	if s.reader == nil {
		s.findReader(call.ClientID)
	}

	// Some clients send their heartbeats on the same connection, where they wait behind this request.
	if s.extendSession != nil {
		defer time.AfterFunc(slowRequest, s.extendSession).Stop()
	}

	s.call = call
	defer func() { s.call = nil }()
	return s.routes[i].handle(s, ctx, call)
}

// topics returns the newest topics, or those last known if the store does not respond.
func (s *session) topics(ctx context.Context) *follow.Topics {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.Bucket.Topics(ctx)
}

// topic returns the topic with a name, or nil. Every handler finds its topics here, so one that the user
// may not read looks like one that does not exist.
func (s *session) topic(topics *follow.Topics, name string) *follow.Topic {
	t := topics.Named(name)
	if t == nil || s.Users == nil || s.user().mayRead(name) {
		return t
	}
	return nil
}

// requestedTopic returns the topic that a request gives by its id, or by its name if the id is
// zero.
func (s *session) requestedTopic(topics *follow.Topics, name string, id [16]byte) (*follow.Topic, *kerr.Error) {
	unknown := kerr.UnknownTopicOrPartition
	if id != [16]byte{} {
		name, unknown = "", kerr.UnknownTopicID
		if t := topics.WithID(kafka.FormatID(id)); t != nil {
			name = t.Name
		}
	}

	if t := s.topic(topics, name); t != nil {
		return t, nil
	}
	return nil, unknown
}

// partition returns a partition that the client may read from this server. t may be nil.
func (s *session) partition(t *follow.Topic, number int32) (*follow.Partition, *kerr.Error) {
	p := t.Partition(number)
	if p == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	if s.Peers.leader(p) != s.Peers.Own {
		return nil, kerr.NotLeaderForPartition
	}
	return p, nil
}

// checkEpoch compares the leader epoch that a client knows with the log's. Either may be -1.
func checkEpoch(known, current int32) *kerr.Error {
	switch {
	case known < 0 || current < 0 || known == current:
		return nil
	case known < current:
		return kerr.FencedLeaderEpoch
	}
	return kerr.UnknownLeaderEpoch
}

// code returns the code of an error, or 0 for nil.
func code(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}

// distinct returns the items without those whose key has occurred before. A short request must not be
// able to ask for a large response many times.
func distinct[T any, K comparable](items []T, key func(T) K) []T {
	seen := make(map[K]bool, len(items))
	return slices.DeleteFunc(items, func(item T) bool {
		k := key(item)
		repeated := seen[k]
		seen[k] = true
		return repeated
	})
}
