package groups

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// member is a member as of its last JoinGroup request.
type member struct {
	id           string
	instanceID   *string
	client       Client
	nameSize     int // of its group
	protocolType string
	protocols    []kmsg.JoinGroupRequestProtocol // the preferred one first
	assignment   []byte

	canSkipAssignment bool // its version of the protocol has [Joined.SkipAssignment]

	sessionTimeout, rebalanceTimeout time.Duration
	expires                          time.Time // unless it waits for a response

	// These are nil unless the member waits for that response.
	joining Promise[Joined]
	syncing Promise[Synced]
}

// size returns the memory that a member takes, or 0 for nil.
func (m *member) size() int64 {
	if m == nil {
		return 0
	}

	size := memberMemory + m.nameSize + len(m.client.ID) + len(m.protocolType) + len(m.assignment)
	if m.instanceID != nil {
		size += len(*m.instanceID)
	}
	for _, p := range m.protocols {
		size += len(p.Name) + len(p.Metadata)
	}
	return int64(size)
}

// metadata returns the member's subscription for a protocol. ok is false if it does not offer that.
func (m *member) metadata(protocol string) (metadata []byte, ok bool) {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

func (m *member) hasProtocolsOf(other *member) bool {
	return slices.EqualFunc(m.protocols, other.protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

func (m *member) renew() { m.expires = time.Now().Add(m.sessionTimeout) }

// isWaiting reports whether the member cannot send heartbeats, because its request is in progress.
func (m *member) isWaiting() bool { return m.joining != nil || m.syncing != nil }

// Promise delivers one response. The methods that deliver it do nothing for nil, and set it to nil.
type Promise[T any] chan response[T]

type response[T any] struct {
	value   T
	refusal *kerr.Error
}

func newPromise[T any]() Promise[T] { return make(Promise[T], 1) }

func (p *Promise[T]) fulfill(value T) { p.deliver(response[T]{value: value}) }

func (p *Promise[T]) refuse(refusal *kerr.Error) { p.deliver(response[T]{refusal: refusal}) }

func (p *Promise[T]) deliver(r response[T]) {
	if *p != nil {
		*p <- r
		*p = nil
	}
}

// Wait returns the response, or a retriable error if ctx ends first.
func (p Promise[T]) Wait(ctx context.Context) (value T, refusal *kerr.Error) {
	select {
	case r := <-p:
		return r.value, r.refusal
	case <-ctx.Done():
		return value, kerr.CoordinatorNotAvailable
	}
}
