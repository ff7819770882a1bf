package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	mechanism = "PLAIN"

	// Before its authentication, a client may send a few small requests: ApiVersions up to twice, the
	// handshake, and the password. They need no memory from the budget.
	maxLoginRequests = 4
	maxLoginSize     = unbudgeted / decodedFactor

	// FailureDelay is how long the response to a wrong password takes.
	FailureDelay = time.Second
)

// saslAPIs include version 0 of the handshake, without which librdkafka does not use any version.
func saslAPIs() []API { return []API{{kmsg.SASLHandshake, 0, 1}, {kmsg.SASLAuthenticate, 0, 2}} }

// login is the authentication of one connection.
type login struct {
	*conn
	handshake *kmsg.SASLHandshakeRequest // nil until one was accepted
	password  string                     // the accepted one
	done      bool
	failure   error // ends the connection after its response
}

// authenticate sets the connection's user. It passes no request to a handler.
func (l *login) authenticate(ctx context.Context) error {
	for range maxLoginRequests {
		var err error
		if l.handshake != nil && l.handshake.Version == 0 {
			err = l.exchangeToken(ctx)
		} else {
			err = l.exchange(ctx, maxLoginSize, stallTimeout, l.handle)
		}

		if l.failure != nil {
			return l.failure
		}
		if err != nil || l.done {
			return err
		}
	}
	return errors.New("the client has not authenticated")
}

func (l *login) handle(ctx context.Context, call *Call) (kmsg.Response, error) {
	switch request := call.Request.(type) {
	case *kmsg.SASLHandshakeRequest:
		response := request.ResponseKind().(*kmsg.SASLHandshakeResponse)
		response.SupportedMechanisms = []string{mechanism}
		if request.Mechanism == mechanism {
			l.handshake = request
		} else {
			response.ErrorCode = kerr.UnsupportedSaslMechanism.Code
			l.failure = fmt.Errorf("the client uses the SASL mechanism %q instead of %s", request.Mechanism, mechanism)
		}
		return response, nil

	case *kmsg.SASLAuthenticateRequest:
		if l.handshake == nil {
			break
		}
		response := request.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		l.check(ctx, request.SASLAuthBytes)
		if !l.done {
			response.ErrorCode, response.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new("invalid user name or password")
		}
		return response, nil
	}
	return nil, fmt.Errorf("the client has sent %s before it has authenticated", kmsg.NameForKey(call.Request.Key()))
}

// exchangeToken reads the password after version 0 of the handshake, where it has no request around it.
func (l *login) exchangeToken(ctx context.Context) error {
	size, err := l.readSize(maxLoginSize, stallTimeout)
	if err != nil {
		return err
	}
	token, err := l.readFrame(size)
	if err != nil {
		return err
	}

	l.check(ctx, token)
	if !l.done {
		return nil
	}
	return l.write(binary.BigEndian.AppendUint32(nil, 0))
}

// check verifies a message of RFC 4616: the user to act as, the user, and the password.
func (l *login) check(ctx context.Context, token []byte) {
	actAs, rest, _ := strings.Cut(string(token), "\x00")
	user, password, _ := strings.Cut(rest, "\x00")

	began := time.Now()
	l.failure = errors.New("the client wants to act as another user")
	if actAs == "" || actAs == user {
		l.failure = l.verify(ctx, user, password)
	}
	if l.failure == nil {
		l.client.User, l.password, l.done = user, password, true
		return
	}
	clock.Sleep(ctx, FailureDelay-time.Since(began)) // the time for a hash must not reveal the user
}

// verify checks a password, and meanwhile watches the connection. A check may wait for other logins, and
// the later ones must not wait for a client that has gone.
func (l *login) verify(ctx context.Context, user, password string) error {
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()

	_ = l.socket.SetReadDeadline(time.Time{})
	var watching sync.WaitGroup
	watching.Go(func() {
		if _, err := l.in.Peek(1); err != nil {
			abandon()
		}
	})
	defer watching.Wait()
	defer l.socket.SetReadDeadline(time.Unix(1, 0)) // ends the watch; each later read sets its own deadline

	switch {
	case l.opt.Authenticate(ctx, user, password):
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("a client of the user %q has given up its login", user)
	}
	return fmt.Errorf("the user %q is unknown, or its password is wrong", user)
}
