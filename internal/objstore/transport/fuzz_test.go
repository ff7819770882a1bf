package transport

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// FuzzResponse checks that no response header causes a wrong range to be accepted, or a negative
// retry delay.
func FuzzResponse(f *testing.F) {
	f.Add("bytes 0-9/10", int64(10), "5")
	f.Add("bytes 0-9/*", int64(-1), "Wed, 21 Oct 2015 07:28:00 GMT")
	f.Add("bytes 9-0/10", int64(9), "-1")
	f.Add("bytes 0-9/10", int64(10), "9223372036854775807")
	f.Fuzz(func(t *testing.T, contentRange string, length int64, retryAfter string) {
		err := Range{Key: "k", Len: 10}.CheckResponse(contentRange, length)
		var first, last int64
		if _, serr := fmt.Sscanf(contentRange, "bytes %d-%d/", &first, &last); err == nil && (serr != nil || first != 0 || last != 9 || (length >= 0 && length != 10)) {
			t.Errorf("%q, %d bytes, was taken for the first ten bytes", contentRange, length)
		}
		if err != nil && !errors.Is(err, objstore.ErrTransient) && !errors.Is(err, objstore.ErrRange) {
			t.Error(err)
		}
		if d := RetryAfter(http.Header{"Retry-After": {retryAfter}}); d < 0 {
			t.Errorf("pause %v from %q", d, retryAfter)
		}
	})
}

// FuzzCRC64 checks that only valid checksums are accepted.
func FuzzCRC64(f *testing.F) {
	f.Add("rosUhgp5mIg=")
	f.Add("AAAA")
	f.Add("")
	f.Fuzz(func(t *testing.T, crc string) {
		sum, ok := ParseCRC64(crc)
		if !ok {
			return
		}
		if again, ok := ParseCRC64(EncodeCRC64(sum)); !ok || again != sum {
			t.Errorf("%x became %x", sum, again)
		}
	})
}
