package wire

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/testutil/pipetest"
)

// testServer answers a fetch with as many bytes as it asks for and the memory allows. It panics at a
// negative number.
type testServer struct {
	*Server
	*pipetest.Listener
	t *testing.T
}

func startServer(t *testing.T, o Options) testServer {
	o.APIs = []API{{kmsg.Fetch, 4, 12}}
	o.Memory, o.Log = 32<<20, slog.New(slog.DiscardHandler)
	o.NewHandler = func(Client) (Handler, func()) {
		return func(ctx context.Context, call *Call) (kmsg.Response, error) {
			request := call.Request.(*kmsg.FetchRequest)
			size, err := call.Reserve(ctx, int64(request.MinBytes), int64(request.MaxBytes))
			response := request.ResponseKind().(*kmsg.FetchResponse)
			response.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: make([]byte, size)}}}}
			return response, err
		}, func() {}
	}

	s := testServer{New(o), pipetest.Listen(), t}
	var running sync.WaitGroup
	running.Go(func() { s.Serve(t.Context(), s.Listener) })
	t.Cleanup(running.Wait)
	return s
}

func encode(request kmsg.Request) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, request, 7)
}

func fetch(least, most int32) []byte {
	return encode(&kmsg.FetchRequest{Version: 4, MinBytes: least, MaxBytes: most})
}

func withSize(frame []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)
}

// exchange returns the response after its size, or nil if the server closes the connection.
func exchange(conn net.Conn, request []byte) []byte {
	go conn.Write(request) // the server may stop reading
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil
	}
	response := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, response); err != nil {
		return nil
	}
	return response
}

func (s testServer) wantIdle() {
	s.t.Helper()
	synctest.Wait()
	if requests, responses := s.arriving.used.Load()+s.requests.used.Load(), s.responses.used.Load(); requests != 0 || responses != 0 {
		s.t.Errorf("%d bytes of requests and %d of responses are still reserved", requests, responses)
	}
}

func TestBadInputClosesOnlyItsConnection(t *testing.T) {
	valid := fetch(0, 0)
	manyTopics := &kmsg.FetchRequest{Version: 4, Topics: make([]kmsg.FetchRequestTopic, maxItems+1)}
	taggedTopics := &kmsg.FetchRequest{Version: 12, Topics: make([]kmsg.FetchRequestTopic, MaxRequestSize/6)}
	taggedTopics.Topics[0].UnknownTags.Set(9, nil)
	for i := range taggedTopics.Topics {
		taggedTopics.Topics[i].UnknownTags = taggedTopics.Topics[0].UnknownTags
	}

	for name, request := range map[string][]byte{
		"HTTP":                []byte("GET /metrics HTTP/1.1\r\n\r\n"),
		"TLS":                 []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc"),
		"an oversized one":    binary.BigEndian.AppendUint32(nil, MaxRequestSize+1),
		"a negative size":     {0xff, 0xff, 0xff, 0xff},
		"an empty one":        withSize(nil),
		"an incomplete one":   valid[:len(valid)-1],
		"a truncated body":    withSize(valid[4 : len(valid)-1]),
		"a huge array":        withSize(append(valid[4:len(valid)-4:len(valid)-4], 0x7f, 0xff, 0xff, 0xff)),
		"too many elements":   encode(manyTopics),
		"many tagged fields":  encode(taggedTopics),
		"a huge tag count":    withSize([]byte("\x00\x01\x00\x0c\x00\x00\x00\x07\xff\xff\xff\xff\xff\xff\x07")),
		"an unknown kind":     encode(&kmsg.CreateTopicsRequest{}),
		"an unknown version":  encode(&kmsg.FetchRequest{Version: 3}),
		"one that hits a bug": fetch(-1, -1),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startServer(t, Options{})
				other := s.Dial()

				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				began := time.Now()
				if response := exchange(s.Dial(), request); response != nil || time.Since(began) > stallTimeout {
					t.Errorf("got %x after %v", response, time.Since(began))
				}
				runtime.ReadMemStats(&after)
				if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 16<<20 {
					t.Errorf("the request has caused allocations of %d bytes", allocated)
				}

				if exchange(other, valid) == nil {
					t.Error("another connection was closed")
				}
				s.wantIdle()
				if open, refused := s.Connections(), s.Refused(); open != 1 || refused != 1 {
					t.Errorf("%d connections are open, and %d were refused", open, refused)
				}
			})
		})
	}
}

func TestNewerApiVersionsGetsTheSupportedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := startServer(t, Options{}).Dial()
		for asked, want := range map[int16]kmsg.ApiVersionsResponse{5: {ErrorCode: kerr.UnsupportedVersion.Code}, 3: {Version: 3}} {
			got := kmsg.ApiVersionsResponse{Version: want.Version}
			err := got.ReadFrom(exchange(conn, encode(&kmsg.ApiVersionsRequest{Version: asked}))[4:])
			if err != nil || got.ErrorCode != want.ErrorCode || len(got.ApiKeys) != 2 {
				t.Errorf("version %d: got %+v and %v", asked, got, err)
			}
		}
	})
}

func TestClientsThatStopReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{})
		stall := func(n int, least int32) {
			for range n {
				go s.Dial().Write(fetch(least, 16<<20))
				synctest.Wait()
			}
		}

		// Responses shrink, so a few such clients delay no other.
		stall(20, 64<<10)
		began := time.Now()
		if exchange(s.Dial(), fetch(64<<10, 16<<20)) == nil || time.Since(began) > 0 {
			t.Errorf("a fetch took %v", time.Since(began))
		}

		// Many of them use up the memory, but no more than that. Small responses still pass.
		stall(10, 4<<20)
		if used := s.responses.used.Load(); used > s.responses.total || exchange(s.Dial(), fetch(0, 0)) == nil || time.Since(began) > 0 {
			t.Errorf("%d bytes are in use, and a small request took %v", used, time.Since(began))
		}

		time.Sleep(7 * stallTimeout) // the small ones, and then two large ones at a time
		s.wantIdle()
		if open := s.Connections(); open != 2 {
			t.Errorf("%d connections are open, want those that have read their responses", open)
		}
	})
}

func TestClientsThatStopSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{})
		stall := func(n int) {
			for range n {
				go s.Dial().Write(binary.BigEndian.AppendUint32(nil, MaxRequestSize))
			}
			synctest.Wait()
		}
		wantNoDelay := func(partitions int) {
			t.Helper()
			topic := kmsg.FetchRequestTopic{Partitions: make([]kmsg.FetchRequestTopicPartition, partitions)}
			request := encode(&kmsg.FetchRequest{Version: 11, Topics: []kmsg.FetchRequestTopic{topic}})
			began := time.Now()
			if exchange(s.Dial(), request) == nil || time.Since(began) > 0 {
				t.Errorf("a fetch of %d partitions took %v", partitions, time.Since(began))
			}
		}

		stall(1)
		wantNoDelay(10_000)
		stall(100)
		wantNoDelay(250)

		time.Sleep(100 * stallTimeout)
		s.wantIdle()
	})
}

func TestConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{})
		for range MaxConnections {
			s.Dial()
		}
		if exchange(s.Dial(), fetch(0, 0)) != nil {
			t.Error("a connection beyond the limit is served")
		}

		time.Sleep(idleTimeout + time.Second)
		if exchange(s.Dial(), fetch(0, 0)) == nil {
			t.Error("idle connections were not closed")
		}
	})
}
