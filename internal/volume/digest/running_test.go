package digest

import (
	"bytes"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

const baseOffset = 1000

// A sample is a valid segment.
type sample struct {
	format segment.Format
	log    []byte
}

// samples returns segments of a few pages, with batches that are smaller and larger than a page.
func samples() (all []sample) {
	page := int(pageSize())
	for _, shape := range []struct{ batches, payload int }{{300, page / 50}, {23, page / 5}, {3, 2 * page}} {
		kafka, _, _ := segmenttest.Kafka(baseOffset, shape.batches, 2, shape.payload)
		old, _, _ := segmenttest.KafkaOld(baseOffset, shape.batches, 2, shape.payload)
		iggy, _, _ := segmenttest.Iggy(baseOffset, shape.batches, 2, shape.payload)
		all = append(all, sample{segment.Kafka, kafka}, sample{segment.Kafka, old}, sample{segment.Iggy, iggy})
	}

	// This one lacks offsets, and ends with a message that is shorter than a batch's header.
	sparse, _, next := segmenttest.Kafka(baseOffset+5, 20, 2, page/3)
	short := segmenttest.KafkaMessage(next, 0, segmenttest.Epoch, nil, []byte("v"))
	return append(all, sample{segment.Kafka, append(sparse, short...)})
}

// A file is a backing file that reports its changes to a running digest.
type file struct {
	format  segment.Format
	running *Running
	changes int64
	// beforeRead and afterRead run once, during the next read.
	beforeRead, afterRead func()

	mu   sync.Mutex // guards data
	data []byte
}

func newFile(format segment.Format) *file {
	return &file{format: format, running: New(bucket.Plain(sim.New(sim.Options{})), format, baseOffset)}
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	runOnce(&f.beforeRead)
	defer runOnce(&f.afterRead)

	f.mu.Lock()
	defer f.mu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	return bytes.NewReader(f.data).ReadAt(p, off)
}

func runOnce(hook *func()) {
	if run := *hook; run != nil {
		*hook = nil
		run()
	}
}

func (f *file) resize(size int) {
	f.data = append(f.data, make([]byte, max(size-len(f.data), 0))...)[:size]
}

func (f *file) write(off int, p []byte) {
	f.mu.Lock()
	if len(p) > 0 {
		f.resize(max(len(f.data), off+len(p)))
		copy(f.data[off:], p)
	}
	f.mu.Unlock()

	f.changes++
	split := min(100, len(p)) // a WRITE can have two buffers
	f.running.Wrote(int64(off), [][]byte{p[:split], p[split:]})
}

func (f *file) truncate(size int) {
	f.mu.Lock()
	f.resize(size)
	f.mu.Unlock()

	f.changes++
	f.running.Truncated(int64(size))
}

func (f *file) advance() { f.running.Advance(f, make([]byte, 2*pageSize())) }

// finish reports whether the digest has a result, and compares that with one pass over the file.
func (f *file) finish(t *testing.T) bool {
	t.Helper()
	f.beforeRead, f.afterRead = nil, nil
	f.advance()
	size := int64(len(f.data))
	got, ok := f.running.Finish(f, size, f.changes)
	if !ok {
		return false
	}

	hasher := remote.NewHasher(bucket.Plain(sim.New(sim.Options{})))
	_, _ = hasher.Write(f.data)
	body := hasher.Body(nil, size)
	sameBody := got.Body.Size == size && got.Body.CRC64NVME == body.CRC64NVME && *got.Body.CRC32C == *body.CRC32C
	if got.Digest != hasher.Digest() || !sameBody {
		t.Fatalf("the running digest of %d bytes differs from that of the file", size)
	}

	// The verification on the way must accept exactly the segments that one pass accepts.
	want, walkErr := Walk(bytes.NewReader(f.data), size, baseOffset, f.format, new(backing.IndexVerifier))
	if walkErr == nil && got.Contents != want {
		t.Fatalf("the running digest has %+v, and one pass finds %+v", got.Contents, want)
	}
	verifier := NewVerifier(f, got, f.format, new(backing.IndexVerifier))
	defer verifier.Close()
	if _, err := io.Copy(io.Discard, io.NewSectionReader(verifier, 0, size)); (err == nil) != (walkErr == nil) {
		t.Fatalf("the verifier returns %v, and one pass %v", err, walkErr)
	}
	return true
}

// play changes a file as a script says, in steps of four bytes. It then completes the segment, unless
// the script's own bytes are to stay, and reports whether the digest had a result.
func play(t *testing.T, s sample, script []byte) bool {
	f := newFile(s.format)
	page := int(pageSize())
	appended := 0
	for step := range slices.Chunk(script[:len(script)/4*4], 4) {
		op, length := step[0], int(step[3])*page/64
		off := (int(step[1])<<8 | int(step[2])) * len(s.log) >> 16
		if op&0x80 != 0 {
			off, length = off/page*page, length/page*page
		}
		part := func(off int) []byte { return s.log[off:min(off+length, len(s.log))] }

		var change func()
		switch op & 0x0f {
		case 0:
			change = func() { f.write(off, part(off)) }
		case 1:
			change = func() { f.write(off, bytes.Repeat(step[2:3], len(part(off)))) }
		case 2:
			change = func() { f.truncate(off); appended = min(appended, off) }
		case 3:
			change = func() { f.truncate(len(s.log) + length) }
		case 4: // the last full page again, with a changed byte if length is odd
			change = func() {
				last := max(appended/page-1, 0) * page
				p := slices.Clone(s.log[last : last+page])
				p[page/2] ^= step[3] & 1
				f.write(last, p)
			}
		case 5, 6, 7, 8:
			f.advance()
			continue
		case 9:
			f.finish(t)
			continue
		default: // an append, as the write-back cache sends it
			change = func() {
				from := appended / page * page
				p := part(from)
				f.write(from, p)
				appended = max(appended, from+len(p))
			}
		}

		switch op & 0x70 {
		case 0x10:
			f.beforeRead = change
		case 0x20:
			f.afterRead = change
		default:
			change()
		}
	}

	f.beforeRead, f.afterRead = nil, nil
	f.write(appended, s.log[appended:])
	f.truncate(len(s.log))
	return f.finish(t)
}

// Whatever happens to a file, a running digest has either no result or that of one pass.
func FuzzRunning(f *testing.F) {
	all := samples()
	f.Add(uint8(0), []byte{0x8a, 0, 0, 128, 5, 0, 0, 0, 4, 0, 0, 0})           // a repeated page
	f.Add(uint8(3), []byte{0x8a, 0, 0, 128, 5, 0, 0, 0, 4, 0, 0, 1})           // a changed page
	f.Add(uint8(5), []byte{0x80, 128, 0, 128, 5, 0, 0, 0, 10, 0, 0, 99})       // a gap
	f.Add(uint8(6), []byte{3, 0, 0, 9, 10, 0, 0, 200, 5, 0, 0, 0})             // preallocation
	f.Add(uint8(9), []byte{10, 0, 0, 200, 0x21, 1, 0, 9, 5, 0, 0, 0})          // a write during the hashing
	f.Add(uint8(1), []byte{10, 0, 0, 250, 5, 0, 0, 0, 2, 9, 0, 0, 9, 0, 0, 0}) // a truncation
	f.Fuzz(func(t *testing.T, sample uint8, script []byte) {
		play(t, all[int(sample)%len(all)], script[:min(len(script), 400)])
	})
}

func TestRandomChanges(t *testing.T) {
	const cases = 2000
	r, all := seedtest.Rand(t), samples()
	results := 0
	for range cases {
		script := make([]byte, 4*r.IntN(25))
		for i := range script {
			script[i] = byte(r.Uint32())
		}
		if play(t, all[r.IntN(len(all))], script) {
			results++
		}
	}
	if results < cases/5 || results > cases*4/5 {
		t.Errorf("%d of %d digests had a result, so one outcome is hardly tested", results, cases)
	}
}

// writeBack sends the pages from..end as the kernel does: in several WRITEs, in any order.
func (f *file) writeBack(r *rand.Rand, content []byte, from, end int) {
	page := int(pageSize())
	var writes []extent
	for off := from / page * page; off < end; {
		next := min(off+(1+r.IntN(3))*page, end)
		writes = append(writes, extent{int64(off), int64(next)})
		off = next
	}
	r.Shuffle(len(writes), func(i, j int) { writes[i], writes[j] = writes[j], writes[i] })
	for _, w := range writes {
		f.write(int(w.start), content[w.start:w.end])
		if r.IntN(2) == 0 {
			f.advance()
		}
	}
}

// What a broker's appends ordinarily cause never discards the digest.
func TestAppendsKeepTheDigest(t *testing.T) {
	page := int(pageSize())
	for name, appendTo := range map[string]func(f *file, r *rand.Rand, log []byte, from, end int){
		"write-through": func(f *file, _ *rand.Rand, log []byte, from, end int) {
			f.write(from, log[from:end])
			f.advance()
		},
		"write-back": func(f *file, r *rand.Rand, log []byte, from, end int) { f.writeBack(r, log, from, end) },
		"a full page is sent twice": func(f *file, r *rand.Rand, log []byte, from, end int) {
			filled := min((from/page+1)*page, end)
			f.write(from/page*page, log[from/page*page:filled])
			f.writeBack(r, log, filled, end)
			f.advance()
			f.write(from/page*page, log[from/page*page:filled])
		},
		"preallocated": func(f *file, r *rand.Rand, log []byte, from, end int) {
			if from == 0 {
				f.truncate(len(log) + 3*page)
			}
			padded := append(slices.Clone(log[:end]), make([]byte, page)...)
			pagesEnd := (end + page - 1) / page * page

			// If the previous page has room for a header, its second WRITE may come last.
			first := from / page * page
			if second := first + page; second-from >= 256 && second < pagesEnd {
				f.writeBack(r, padded, second, pagesEnd)
				f.advance()
				pagesEnd = second
			}
			f.write(first, padded[first:pagesEnd])
			f.advance()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := seedtest.Rand(t)
			for i, s := range slices.Repeat(samples(), 10) {
				f := newFile(s.format)
				from := 0
				err := segment.Headers(bytes.NewReader(s.log), 0, int64(len(s.log)), s.format, func(b segment.Batch) error {
					if end := int(b.Position + b.Size); r.IntN(4) == 0 || end == len(s.log) {
						appendTo(f, r, s.log, from, end)
						from = end
					}
					return nil
				})
				f.truncate(len(s.log))
				if err != nil || !bytes.Equal(f.data, s.log) || !f.finish(t) {
					t.Fatalf("sample %d has no digest (%v)", i, err)
				}
			}
		})
	}
}

func TestDoubts(t *testing.T) {
	s := samples()[3]
	page := int(pageSize())
	for name, doubt := range map[string]func(f *file){
		"a changed byte":       func(f *file) { f.write(page, []byte{^s.log[page]}) },
		"a truncation":         func(f *file) { f.truncate(page); f.write(page, s.log[page:]) },
		"an unreported change": func(f *file) { f.changes++ },
		"another size":         func(f *file) { f.data = f.data[:len(f.data)-1] },
		"a torn batch":         func(f *file) { f.truncate(len(s.log) - 1) },
		"a hole at the end":    func(f *file) { f.truncate(len(s.log) + 1) },
		"bytes of no batch":    func(f *file) { f.write(len(s.log), make([]byte, 2*page)) },
	} {
		f := newFile(s.format)
		f.write(0, s.log)
		f.advance()
		doubt(f)
		if f.finish(t) {
			t.Errorf("the digest has a result after %s", name)
		}
	}
}

// The digest needs the pages behind a gap until the gap is written, or until it cannot read a page.
func TestNeeds(t *testing.T) {
	s := samples()[3]
	page := int(pageSize())
	f := newFile(s.format)
	want := func(needs int64, gap bool) {
		t.Helper()
		f.advance()
		if f.running.Needs() != needs || f.running.HasGap() != gap || f.running.Behind() {
			t.Fatalf("it needs the pages from %d (gap: %v), want %d (%v)", f.running.Needs(), f.running.HasGap(), needs, gap)
		}
	}

	f.write(0, s.log[:page+1])
	f.write(3*page, s.log[3*page:5*page])
	want(int64(page), true)

	f.write(page, s.log[page:3*page])
	want(int64(5*page), false)

	f.write(5*page, s.log[5*page:])
	f.running.Advance(bytes.NewReader(nil), make([]byte, page))
	want(math.MaxInt64, false)
}

func TestHashingBesideWrites(t *testing.T) {
	log, _, _ := segmenttest.Kafka(baseOffset, 500, 2, 1000)
	f := newFile(segment.Kafka)
	wrote := make(chan struct{}, 1)
	var hashing sync.WaitGroup
	hashing.Go(func() {
		for range wrote {
			f.advance()
		}
	})

	for off := 0; off < len(log); off += 3000 {
		from := int(pageStart(int64(off)))
		f.write(from, log[from:min(off+3000, len(log))])
		select {
		case wrote <- struct{}{}:
		default:
		}
	}
	close(wrote)
	hashing.Wait()

	if !f.finish(t) {
		t.Error("the digest has no result")
	}
}
