package proxy

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// Model describes the timing of a store in the cloud.
type Model struct {
	Median        time.Duration // of the time to the first byte
	Spread        float64       // the standard deviation of that time's logarithm
	Slow          time.Duration // the time to the first byte of a slow request
	SlowOneIn     int           // the number of requests of which one is slow, on average
	PerConnection int           // bytes per second
	Seed          uint64
}

// Realistic returns the model of a store that behaves like S3.
func Realistic() Model {
	return Model{Median: 30 * time.Millisecond, Spread: 0.2, Slow: 600 * time.Millisecond, SlowOneIn: 100, PerConnection: 80 << 20, Seed: 1}
}

// Follow makes the link follow m instead of Latency and PerRequest.
func (l *Link) Follow(m Model) {
	l.model.Store(newModel(m))
	l.PerRequest(m.PerConnection)
}

// model draws the latencies of a Model.
type model struct {
	Model
	mu     sync.Mutex // guards random
	random *rand.Rand
}

func newModel(m Model) *model { return &model{Model: m, random: rand.New(rand.NewPCG(m.Seed, 0))} }

func (m *model) latency() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.random.IntN(m.SlowOneIn) == 0 {
		return m.Slow
	}
	return time.Duration(float64(m.Median) * math.Exp(m.Spread*m.random.NormFloat64()))
}
