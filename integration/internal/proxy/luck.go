package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A fault is what happens to one GET.
type fault int

const (
	noFault   fault = iota
	late            // the response begins after 1 to 3 s
	throttled       // the response is a 503
	stalled         // the body pauses in its middle
	truncated       // the connection closes in the middle of the body
)

const (
	faultCycle = 1000 // the number of GETs among which the faults are distributed
	stallTime  = 5 * time.Second
	// tailFactor is the 99th percentile of the latency divided by its median, and normalP99 is the
	// 99th percentile of the standard normal distribution.
	tailFactor, normalP99 = 5, 2.326
)

// BadLuck makes a [Link] behave like a healthy store on a bad day. The latency is log-normal: its
// median is the link's latency, and its 99th percentile is five times as long. Of each 1,000 GETs,
// six begin after 1 to 3 s, six get a 503, six stall for 5 s in the middle of the body, and three are
// truncated there. It is safe for concurrent use.
type BadLuck struct {
	stallTime time.Duration

	mu     sync.Mutex // guards what follows
	random *rand.Rand
	next   []fault // the rest of the current cycle
	stalls int
}

// NewBadLuck returns a BadLuck whose seed determines the fate of the nth request.
func NewBadLuck(seed uint64) *BadLuck {
	return &BadLuck{stallTime: stallTime, random: rand.New(rand.NewPCG(seed, 0))}
}

// Stalls returns how many GETs have been chosen to stall so far.
func (b *BadLuck) Stalls() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stalls
}

// draw returns the latency and the fault of the next request. Only a GET has a fault.
func (b *BadLuck) draw(median time.Duration, isGET bool) (time.Duration, fault) {
	b.mu.Lock()
	defer b.mu.Unlock()

	sigma := math.Log(tailFactor) / normalP99
	latency := time.Duration(float64(median) * math.Exp(sigma*b.random.NormFloat64()))
	if !isGET {
		return latency, noFault
	}

	if len(b.next) == 0 {
		b.next = b.newCycle()
	}
	f := b.next[0]
	b.next = b.next[1:]

	switch f {
	case late:
		latency = time.Second + time.Duration(b.random.Int64N(int64(2*time.Second)))
	case stalled:
		b.stalls++
	}
	return latency, f
}

// newCycle shuffles a fixed number of faults, so that every seed is equally unlucky.
func (b *BadLuck) newCycle() []fault {
	cycle := make([]fault, faultCycle)
	copy(cycle, slices.Repeat([]fault{late, late, throttled, throttled, stalled, stalled, truncated}, 3))
	b.random.Shuffle(len(cycle), func(i, j int) { cycle[i], cycle[j] = cycle[j], cycle[i] })
	return cycle
}

// slowDownBody is S3's response to a client that it throttles.
const slowDownBody = "<Error><Code>SlowDown</Code><Message>Reduce your request rate.</Message></Error>"

func writeSlowDown(client io.Writer) error {
	const header = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/xml\r\nContent-Length: %d\r\n\r\n"
	_, err := fmt.Fprintf(client, header+slowDownBody, len(slowDownBody))
	return err
}

// passInterrupted serves a GET, and calls interrupt in the middle of the response's body. An error of
// interrupt ends the response. The GET gets its own connection to the server, because the kernel
// copies the responses of the usual connection, and the link does not see their lengths.
func (l *Link) passInterrupted(client io.Writer, get []byte, request *pacer, interrupt func() error) error {
	server, err := net.Dial("tcp4", l.upstream)
	if err != nil {
		return err
	}
	defer server.Close()
	defer context.AfterFunc(l.ctx, func() { _ = server.Close() })()

	if _, err := server.Write(get); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(server), nil)
	if err != nil {
		return err
	}

	body := readerFunc(func(b []byte) (int, error) {
		n, err := response.Body.Read(b[:min(int64(len(b)), l.step())])
		l.downloaded.Add(int64(n))
		l.pace(int64(n), request, &l.down)
		return n, err
	})
	middle := readerFunc(func([]byte) (int, error) {
		if err := interrupt(); err != nil {
			return 0, err
		}
		return 0, io.EOF
	})
	interrupted := *response
	interrupted.Body = io.NopCloser(io.MultiReader(io.LimitReader(body, response.ContentLength/2), middle, body))
	return interrupted.Write(client)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
