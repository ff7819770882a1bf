package proxy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

func TestBadLuckDistribution(t *testing.T) {
	const cycles, median = 50, 30 * time.Millisecond
	luck := NewBadLuck(1)
	var latencies []time.Duration
	for range cycles {
		counts := map[fault]int{}
		for range faultCycle {
			latency, f := luck.draw(median, true)
			counts[f]++
			if f != late {
				latencies = append(latencies, latency)
			} else if latency < time.Second || latency > 3*time.Second {
				t.Errorf("a late GET begins after %v", latency)
			}
			if _, f := luck.draw(median, false); f != noFault {
				t.Fatalf("a request other than GET has the fault %d", f)
			}
		}
		want := map[fault]int{noFault: 979, late: 6, throttled: 6, stalled: 6, truncated: 3}
		if !maps.Equal(counts, want) {
			t.Fatalf("1,000 GETs have the faults %v, want %v", counts, want)
		}
	}
	if got := luck.Stalls(); got != 6*cycles {
		t.Errorf("%d stalls are counted, want %d", got, 6*cycles)
	}

	slices.Sort(latencies)
	for percentile, want := range map[int]time.Duration{50: median, 99: 5 * median} {
		got := latencies[len(latencies)*percentile/100]
		if (got - want).Abs() > want/20 {
			t.Errorf("percentile %d of the latency is %v, want %v", percentile, got, want)
		}
	}
}

func TestBadLuckFollowsItsSeed(t *testing.T) {
	draws := func(seed uint64) (all [][2]int64) {
		luck := NewBadLuck(seed)
		for range faultCycle {
			latency, f := luck.draw(time.Second, true)
			all = append(all, [2]int64{int64(latency), int64(f)})
		}
		return all
	}
	first := draws(1)
	if !slices.Equal(first, draws(1)) {
		t.Error("one seed gives two sequences")
	}
	if slices.Equal(first, draws(2)) {
		t.Error("two seeds give one sequence")
	}
}

// TestUnluckyLink checks what a client sees of each fault, and that the next GET succeeds.
func TestUnluckyLink(t *testing.T) {
	body := make([]byte, 1<<20)
	rand.Read(body)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
	}))
	defer server.Close()
	l, err := StartLink(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client := &http.Client{Transport: new(http.Transport)}
	defer client.CloseIdleConnections()

	const stall = 100 * time.Millisecond
	luck := NewBadLuck(1)
	luck.stallTime = stall
	luck.next = []fault{throttled, noFault, stalled, noFault, truncated, noFault}
	l.BadLuck(luck)

	for i, want := range []struct {
		status  int
		body    []byte
		err     error
		atLeast time.Duration
	}{
		{status: http.StatusServiceUnavailable, body: []byte(slowDownBody)},
		{status: http.StatusOK, body: body},
		{status: http.StatusOK, body: body, atLeast: stall},
		{status: http.StatusOK, body: body},
		{status: http.StatusOK, body: body[:len(body)/2], err: io.ErrUnexpectedEOF},
		{status: http.StatusOK, body: body},
	} {
		began := time.Now()
		r, err := client.Get(l.Endpoint)
		if err != nil {
			t.Fatalf("GET %d: %v", i, err)
		}
		got, err := io.ReadAll(r.Body)
		_ = r.Body.Close()

		if !errors.Is(err, want.err) {
			t.Errorf("GET %d ended with %v, want %v", i, err, want.err)
		}
		if r.StatusCode != want.status || !bytes.Equal(got, want.body) {
			t.Errorf("GET %d has status %d and %d bytes, want %d and %d", i, r.StatusCode, len(got), want.status, len(want.body))
		}
		if took := time.Since(began); took < want.atLeast {
			t.Errorf("GET %d took %v, want at least %v", i, took, want.atLeast)
		}
	}

	if err := l.Close(); err != nil { // the count is complete once the connections have ended
		t.Fatal(err)
	}
	const headers = 4 << 10
	if got, want := l.Downloaded(), int64(len(body))*9/2; got < want || got > want+headers {
		t.Errorf("the link counts %d downloaded bytes, want about %d", got, want)
	}
}
