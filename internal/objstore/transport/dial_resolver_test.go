package transport

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/tierfs/tierfs/internal/testutil/fakedns"
)

// lookUpAt sends each query of a lookup to the first server. Only a repeated query can reach another.
func lookUpAt(t *testing.T, host string, servers ...*fakedns.Server) ([]string, error) {
	var addresses []string
	for _, s := range servers {
		addresses = append(addresses, s.Address)
	}
	f := &failover{servers: func() []string { return addresses }, missed: map[string]time.Time{}}

	dialed := make(chan struct{}, 1)
	r := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case dialed <- struct{}{}:
			return f.dial(ctx, "udp", addresses[0])
		default:
			return nil, errors.New("the resolver has given up on the first server")
		}
	}}

	ips, err := r.LookupIP(t.Context(), "ip4", host)
	var found []string
	for _, ip := range ips {
		found = append(found, ip.String())
	}
	return found, err
}

func TestRepeatedQueries(t *testing.T) {
	server := func(t *testing.T, drop int) *fakedns.Server {
		s := fakedns.Start(t, "127.0.0.1:0", "store.test", "127.0.0.9")
		s.Drop(drop)
		return s
	}
	resolves := func(t *testing.T, servers ...*fakedns.Server) {
		found, err := lookUpAt(t, "store.test.", servers...)
		if err != nil || !slices.Equal(found, []string{"127.0.0.9"}) {
			t.Errorf("found %v: %v", found, err)
		}
	}

	t.Run("silent_first_server", func(t *testing.T) {
		t.Parallel()
		resolves(t, server(t, math.MaxInt), server(t, 0))
	})
	t.Run("lost_packet", func(t *testing.T) {
		t.Parallel()
		resolves(t, server(t, 1))
	})
	t.Run("failing_second_server", func(t *testing.T) {
		t.Parallel()
		failing := server(t, 0)
		failing.Fail(dnsmessage.RCodeServerFailure)
		resolves(t, server(t, 1), failing)
	})
	t.Run("no_such_name", func(t *testing.T) {
		t.Parallel()
		_, err := lookUpAt(t, "other.test.", server(t, math.MaxInt), server(t, 0))
		if dnsErr, ok := errors.AsType[*net.DNSError](err); !ok || !dnsErr.IsNotFound {
			t.Errorf("got %v", err)
		}
	})
}

// A server that has missed its head start gets a short one, but only for a few seconds.
func TestHeadStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failover{missed: map[string]time.Time{}}
		check := func(server string, hurry bool, want time.Duration) {
			t.Helper()
			began := time.Now()
			f.await(t.Context(), server, hurry)
			if took := time.Since(began); took != want {
				t.Errorf("%s got %v, want %v", server, took, want)
			}
		}

		check("a", true, headStart)
		check("a", true, shortHeadStart)
		check("a", false, headStart)
		check("b", true, headStart)
		time.Sleep(3 * time.Second)
		check("a", true, headStart)
	})
}
