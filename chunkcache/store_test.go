package chunkcache

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/objstore"
)

// get is one GetRange that a fakeStore served.
type get struct {
	key    string
	off, n int64
}

// fakeStore serves byte slices, records its requests, and calls the test's hooks.
type fakeStore struct {
	objstore.Store // only GetRange is ever called

	mu      sync.Mutex
	objects map[string][]byte
	gets    []get
	// before is called before a range is served; it may wait, or fail the call.
	before func(ctx context.Context, g get) error
	// mangle may change the bytes that are served.
	mangle func(g get, b []byte) []byte
	// gate is called before each piece of a body; it may wait.
	gate func(ctx context.Context, g get, pos int64) error
}

func newFakeStore() *fakeStore { return &fakeStore{objects: map[string][]byte{}} }

func (s *fakeStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	g := get{key, off, n}
	s.mu.Lock()
	data, ok := s.objects[key]
	s.gets = append(s.gets, g)
	before, mangle, gate := s.before, s.mangle, s.gate
	s.mu.Unlock()
	if before != nil {
		if err := before(ctx, g); err != nil {
			return nil, err
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if !ok {
		return nil, fmt.Errorf("get %s: %w", key, objstore.ErrNotFound)
	}
	if off < 0 || n <= 0 || off+n > int64(len(data)) {
		return nil, fmt.Errorf("get %s: %w", key, objstore.ErrRange)
	}
	b := data[off : off+n]
	if mangle != nil {
		b = mangle(g, bytes.Clone(b))
	}
	return &body{ctx: ctx, g: g, b: b, gate: gate}, nil
}

type body struct {
	ctx  context.Context
	g    get
	b    []byte
	pos  int64
	gate func(ctx context.Context, g get, pos int64) error
}

func (b *body) Read(p []byte) (int, error) {
	if b.gate != nil {
		if err := b.gate(b.ctx, b.g, b.pos); err != nil {
			return 0, err
		}
	}
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}
	if b.pos == int64(len(b.b)) {
		if b.pos < b.g.n {
			return 0, fmt.Errorf("%w: %w", objstore.ErrShort, io.ErrUnexpectedEOF)
		}
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), 16<<10)], b.b[b.pos:])
	b.pos += int64(n)
	return n, nil
}

func (b *body) Close() error { return nil }

// count returns the number of GETs.
func (s *fakeStore) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.gets)
}

func (s *fakeStore) reset() []get {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.gets
	s.gets = nil
	return out
}

func (s *fakeStore) set(change func(*fakeStore)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

// twice returns a range that is in two of the GETs, if there is one.
func twice(gets []get) (get, bool) {
	gets = slices.Clone(gets)
	slices.SortFunc(gets, func(a, b get) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.off, b.off)) })
	for i := 1; i < len(gets); i++ {
		if gets[i-1].key == gets[i].key && gets[i-1].off+gets[i-1].n > gets[i].off {
			return gets[i], true
		}
	}
	return get{}, false
}

// The test's batches: length u32, XXH3-64 u64 of what follows, payload. length counts all of it.
const batchHeader = 12

func makeBatch(r *rand.Rand, size int) []byte {
	b := make([]byte, size)
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], r.Uint64())
	// in one call, because the race detector instruments each write
	_, _ = rand.NewChaCha8(seed).Read(b[min(batchHeader, size):])
	binary.LittleEndian.PutUint32(b, uint32(size))
	binary.LittleEndian.PutUint64(b[4:], xxh3.Hash(b[batchHeader:]))
	return b
}

func checkBatches(data []byte) (covered int64, err error) {
	for len(data) >= batchHeader {
		n := binary.LittleEndian.Uint32(data)
		if n < batchHeader {
			return covered, errors.New("not a batch")
		}
		if int(n) > len(data) {
			break
		}
		if xxh3.Hash(data[batchHeader:n]) != binary.LittleEndian.Uint64(data[4:]) {
			return covered, errors.New("batch checksum")
		}
		covered, data = covered+int64(n), data[n:]
	}
	return covered, nil
}

// object creates an object of at least size bytes in s. Batches have up to maxBatch bytes, and the
// index lists every few batches.
func (s *fakeStore) object(key string, size, maxBatch int) (Object, []byte) {
	o, data, _ := s.indexed(key, size, maxBatch)
	return o, data
}

// indexed is like object, and also returns the index.
func (s *fakeStore) indexed(key string, size, maxBatch int) (Object, []byte, []int64) {
	r := rand.New(rand.NewPCG(uint64(size), xxh3.HashString(key)))
	var data []byte
	index := []int64{0}
	for len(data) < size {
		if at := int64(len(data)); at-index[len(index)-1] >= 4096 && r.IntN(3) > 0 {
			index = append(index, at)
		}
		data = append(data, makeBatch(r, batchHeader+r.IntN(maxBatch))...)
	}
	s.mu.Lock()
	s.objects[key] = data
	s.mu.Unlock()
	return Object{
		Key: key, Size: int64(len(data)), Label: "topic",
		Index: func(context.Context) ([]int64, error) { return slices.Clone(index), nil },
		Check: checkBatches,
	}, data, index
}
