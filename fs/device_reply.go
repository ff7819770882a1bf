package fs

import "github.com/hanwen/go-fuse/v2/fuse"

// inPlace is the result of a READ whose handler has written the data directly into the reply
// buffer, which avoids a copy. Its value is the number of bytes.
type inPlace int

// Size returns the number of bytes.
func (n inPlace) Size() int { return int(n) }

// Bytes returns the data in buf, which is the buffer that the handler filled.
func (n inPlace) Bytes(buf []byte) ([]byte, fuse.Status) { return buf[:n], fuse.OK }

// Readv copies nothing, because the data is already in dst.
func (n inPlace) Readv(dst [][]byte) (int, fuse.Status) { return int(n), fuse.OK }

// Done does nothing.
func (n inPlace) Done() {}
