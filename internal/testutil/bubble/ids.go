// Package bubble makes the models that run in synctest bubbles depend only on their seeds.
package bubble

import (
	cryptorand "crypto/rand"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// IDs replaces the reader of crypto/rand, from which tierfs takes its ids. They break ties,
// such as between two copies of a segment. Seeds run in parallel, so each draw is attributed to its
// seed by its synctest bubble.
type IDs struct {
	system io.Reader

	mu      sync.Mutex         // guards bubbles and the streams
	bubbles map[string]*stream // by the bubble's number
}

// stream has the draws of one seed. Each function that draws has its own sequence in each instant,
// so that concurrent draws for unrelated purposes do not affect each other.
type stream struct {
	seed  uint64
	draws map[uint64]uint64
}

// SeedIDs installs the reader for the duration of a test, which must not be parallel.
func SeedIDs(t *testing.T) *IDs {
	ids := &IDs{system: cryptorand.Reader, bubbles: map[string]*stream{}}
	cryptorand.Reader = ids
	t.Cleanup(func() { cryptorand.Reader = ids.system })
	return ids
}

// Use makes the draws in the caller's bubble depend on a seed, until the bubble's test ends.
func (ids *IDs) Use(t *testing.T, seed uint64) {
	bubble := currentBubble()
	if bubble == "" {
		t.Fatal("the header of a stack trace no longer names the synctest bubble")
	}
	ids.mu.Lock()
	defer ids.mu.Unlock()
	ids.bubbles[bubble] = &stream{seed: seed, draws: map[uint64]uint64{}}
	t.Cleanup(func() {
		ids.mu.Lock()
		defer ids.mu.Unlock()
		delete(ids.bubbles, bubble)
	})
}

// Read implements [io.Reader].
func (ids *IDs) Read(p []byte) (int, error) {
	caller := drawingFunction()
	if strings.Contains(caller, "/durable.") { // the many temporary names are not worth a stack trace
		return ids.system.Read(p)
	}
	bubble := currentBubble()
	ids.mu.Lock()
	defer ids.mu.Unlock()
	s := ids.bubbles[bubble]
	if s == nil {
		return ids.system.Read(p)
	}
	sequence := Hash(s.seed, time.Now().UnixNano(), caller)
	s.draws[sequence]++
	random := rand.New(rand.NewPCG(sequence, Hash(sequence, s.draws[sequence])))
	for i := range p {
		p[i] = byte(random.Uint32())
	}
	return len(p), nil
}

// drawingFunction returns the name of the function that has called crypto/rand.
func drawingFunction() string {
	var callers [8]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	for {
		frame, more := frames.Next()
		if !more || (!strings.HasPrefix(frame.Function, "crypto/") && !strings.HasPrefix(frame.Function, "io.")) {
			return frame.Function
		}
	}
}

// currentBubble returns the number of the caller's synctest bubble, or "".
func currentBubble() string {
	var header [80]byte
	_, rest, _ := strings.Cut(string(header[:runtime.Stack(header[:], false)]), "synctest bubble ")
	number, _, _ := strings.Cut(rest, "]")
	return number
}

var idPattern = regexp.MustCompile(`\b([0-9a-f]{16}){1,2}\b|probe-\w+`)

// WithoutIDs masks the ids in a text. Goroutines that draw in the same instant may swap their ids.
func WithoutIDs(text string) string { return idPattern.ReplaceAllLiteralString(text, "*") }

// Hash returns the same number in every process.
func Hash(parts ...any) uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, parts...)
	return h.Sum64() * 0x9e3779b97f4a7c15 // spreads the last bytes over the high bits
}
