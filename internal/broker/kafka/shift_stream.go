package kafka

import (
	"bufio"
	"io"
	"math"
)

// ShiftReader rewrites a stream of batches. Its memory does not depend on their size.
//
// Like [Shift.Batches], it verifies nothing. If it finds no plausible header where a batch must
// begin, it returns the rest of the stream unchanged, so that every segment has well-defined served
// bytes, even one that was corrupt when it was uploaded.
type ShiftReader struct {
	shift Shift
	in    *bufio.Reader
	left  int64 // bytes to return before the next header
	lost  bool
	err   error // of in; returned after the buffered bytes
}

// Reader returns a reader of the served bytes of r, which begins at a batch boundary.
func (s Shift) Reader(r io.Reader) *ShiftReader { return s.ReaderAfter(r, 0) }

// ReaderAfter is like [Shift.Reader] for a stream that begins with the last skip bytes of a batch.
// These bytes must not include a part of the batch's header.
func (s Shift) ReaderAfter(r io.Reader, skip int64) *ShiftReader {
	return &ShiftReader{shift: s, in: bufio.NewReaderSize(r, bufferSize), left: skip}
}

// Lost reports whether the reader has met bytes that are not a batch. The Read that meets them
// returns only the bytes before them.
func (r *ShiftReader) Lost() bool { return r.lost }

// Read implements io.Reader. It waits for the underlying reader only until it has some bytes.
func (r *ShiftReader) Read(p []byte) (n int, err error) {
	if r.shift == 0 {
		return r.in.Read(p)
	}
	for n < len(p) {
		if r.left == 0 && !r.lost {
			if n > 0 && r.in.Buffered() < HeaderSize {
				break
			}
			if err := r.nextBatch(); err != nil {
				return n, err
			}
			if r.lost { // lets the caller tell the batches from the rest
				break
			}
		}
		if r.in.Buffered() == 0 && n > 0 {
			break
		} else if r.in.Buffered() == 0 && r.err != nil {
			return 0, r.err
		}
		want := int64(len(p) - n)
		if !r.lost {
			want = min(want, r.left)
		}
		got, err := r.in.Read(p[n : n+int(want)])
		n += got
		r.left -= int64(got)
		if err != nil {
			r.err = err
			return n, err
		}
	}
	return n, nil
}

// nextBatch rewrites the next header in the buffer.
func (r *ShiftReader) nextBatch() error {
	if r.err == nil {
		_, r.err = r.in.Peek(HeaderSize)
	}
	h, _ := r.in.Peek(r.in.Buffered())
	// Only a bare io.EOF is the end. After any other error, h may be a part of a header.
	if r.err != nil && (r.err != io.EOF || len(h) == 0) {
		return r.err
	}
	size, ok := BatchSize(h)
	r.left = size
	r.lost = !ok
	if ok {
		r.shift.rewriteHeader(h, size)
	}
	return nil
}

// ShiftWriter is the counterpart of [ShiftReader] for a caller that writes the batches.
type ShiftWriter struct {
	shift Shift
	out   io.Writer
	head  []byte // bytes from a batch boundary on that are too few to rewrite
	left  int64  // bytes to pass on before the next header
}

// Writer returns a writer that passes the served bytes of its input, which begins at a batch
// boundary, to w. The caller must call Flush after the last write.
func (s Shift) Writer(w io.Writer) *ShiftWriter {
	sw := &ShiftWriter{shift: s, out: w}
	if s == 0 {
		sw.left = math.MaxInt64
	}
	return sw
}

// Write implements io.Writer. It does not modify p, and makes at most one write to the underlying
// writer. After an error, the ShiftWriter must not be used again.
func (w *ShiftWriter) Write(p []byte) (int, error) {
	if int64(len(p)) <= w.left {
		w.left -= int64(len(p))
		return w.out.Write(p)
	}
	w.head = append(w.head, p...)
	if err := w.pass(HeaderSize); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes the last bytes of the stream.
func (w *ShiftWriter) Flush() error { return w.pass(1) }

// pass rewrites and writes the buffered bytes, up to a header that has fewer than need bytes.
func (w *ShiftWriter) pass(need int64) error {
	at, end := w.left, int64(len(w.head))
	for end-at >= need {
		size, ok := BatchSize(w.head[at:])
		if !ok {
			at = math.MaxInt64
			break
		}
		w.shift.rewriteHeader(w.head[at:], size)
		at += size
	}
	done := min(at, end)
	if done == 0 {
		return nil
	}
	_, err := w.out.Write(w.head[:done])
	w.head = w.head[:copy(w.head, w.head[done:])]
	w.left = at - done
	return err
}
