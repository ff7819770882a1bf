package kafkaapi

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// The tests in this file run franz-go against a socket. They run in real time, because its client waits
// for timers while it holds mutexes.

func newRealWorld(t *testing.T) *world {
	t.Parallel()
	w := newWorld(t)
	w.follow.Interval = 50 * time.Millisecond
	return w
}

func listen(t testing.TB) (net.Listener, Address) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	return l, Address{"127.0.0.1", int32(l.Addr().(*net.TCPAddr).Port)}
}

// serveSocket starts a server, and returns its address.
func (w *world) serveSocket() string {
	l, address := listen(w.t)
	w.server.Peers.All = []Address{address}
	w.serve(l)
	return l.Addr().String()
}

func newConsumer(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	defaults := []kgo.Opt{kgo.SeedBrokers(address), kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond)}
	client := must(kgo.NewClient(append(defaults, options...)...))
	t.Cleanup(client.Close)
	return client
}

// poll returns n records, or those before an error.
func poll(t *testing.T, client *kgo.Client, n int) (records []*kgo.Record, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	for len(records) < n && err == nil {
		fetches := client.PollRecords(ctx, n-len(records))
		records, err = append(records, fetches.Records()...), fetches.Err()
	}
	return records, err
}

func wantOffsets(t *testing.T, client *kgo.Client, from, next int64) {
	t.Helper()
	records, err := poll(t, client, int(next-from))
	if got := offsetsOf(records); err != nil || !slices.Equal(got, between(from, next)) {
		t.Fatalf("got the offsets %v and %v, want %d to before %d", got, err, from, next)
	}
}

func TestClientFollowsElections(t *testing.T) {
	w := newRealWorld(t)
	l := w.replica.Log("t-0").Upload(0, 10).Tail(10, 15)
	w.store()
	client := newConsumer(t, w.serveSocket(), kgo.ConsumeTopics("t"))
	wantOffsets(t, client, 0, 15)

	l.Epochs = append(l.Epochs, [2]uint64{1, 15})
	l.Tail(15, 20, 25)
	w.replica.Backup()
	wantOffsets(t, client, 15, 25)

	l.Epochs, l.Pieces = append(l.Epochs, [2]uint64{2, 20}), l.Pieces[:2]
	w.replica.Backup()
	_, err := poll(t, client, 1)
	if loss, ok := errors.AsType[*kgo.ErrDataLoss](err); !ok || loss.ResetTo != 20 {
		t.Fatalf("got %v, want a truncation at offset 20", err)
	}
	l.Tail(20, 30)
	w.replica.Backup()
	wantOffsets(t, client, 20, 30)
}

func TestClientSeesGapAndRefusal(t *testing.T) {
	w := newRealWorld(t)
	l := w.replica.Log("t-0").Upload(0, 10, 20, 30)
	w.store()
	w.remove(l.Key(l.Markers[1], bucket.LogSuffix))
	address := w.serveSocket()

	client := newConsumer(t, address, kgo.ConsumeTopics("t"))
	if records, err := poll(t, client, 30); len(records) != 10 || !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("got %d records and %v", len(records), err)
	}

	for want, options := range map[error][]kgo.Opt{kerr.ClusterAuthorizationFailed: nil, kerr.PolicyViolation: {kgo.DisableIdempotentWrite()}} {
		err := newConsumer(t, address, options...).ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr()
		if !errors.Is(err, want) {
			t.Errorf("a producer got %v, want %v", err, want)
		}
	}
}
