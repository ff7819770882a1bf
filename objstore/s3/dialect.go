package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/wire"
)

// dialect is what a store takes of S3's protocol, as far as it is known. It is never changed, only replaced.
//
// Stores differ most in checksums. Tierfs sends a body's CRC-64/NVME. Some stores refuse every header x-amz-checksum-*
// (Backblaze B2), others ignore them (older Ceph). Most of those compare Content-MD5, which takes one more pass over the
// body. The first Put that succeeds decides what all later ones send, so that what a probe finds out afterwards stays true.
type dialect struct {
	// region is that for which requests are signed. "" is the client's.
	region string
	// virtual: the bucket's name is a part of the host's, whatever the endpoint.
	virtual bool

	// plain: no header x-amz-checksum-* is sent.
	plain bool
	// guess: plain has followed from a refusal that did not name these headers, and no request has proved it yet.
	guess bool
	// certain: a Put has succeeded.
	certain bool
	md5     md5Use
	// keepsNone: the store keeps no CRC-64/NVME for an object, so that tierfs puts it into the metadata.
	keepsNone bool
}

// md5Use says what is known of Content-MD5.
type md5Use int

const (
	md5Off     md5Use = iota // it is not needed, or the store ignores it
	md5Sent                  // it is sent
	md5Checked               // it is sent, and the store has refused a wrong one
)

// refusal is an answer that refuses a request.
type refusal struct {
	error
	op            string
	status        int
	code, message string
}

func (r refusal) Unwrap() error { return r.error }

// options adapts the SDK's for one request.
func (d *dialect) options(o *s3.Options) {
	if d.region != "" {
		o.Region = d.region
	}
	if d.virtual {
		o.UsePathStyle = false
	}
}

// speak makes a call in the dialect that is known. When a refusal shows that the store takes another one, it makes the call
// again at once.
func speak[T any](s *Store, call func(d *dialect) (T, error)) (T, error) {
	for {
		d := s.dialect.Load()
		result, err := call(d)
		if err == nil || !s.adapt(d, err) {
			return result, err
		}
	}
}

// adapt learns from the failure of a call that was made in dialect d. It reports whether another one is worth a try.
func (s *Store) adapt(d *dialect, err error) bool {
	r, ok := errors.AsType[refusal](err)
	if !ok {
		return false
	}
	next, why := s.after(d, r)
	if next == nil {
		return false
	}
	if s.dialect.CompareAndSwap(d, next) && why != "" {
		s.cfg.Log.Info("adapting requests to the store: "+why, "err", err)
	}
	return why != ""
}

// expecting matches the region in what stores say to a signature for another one: "expecting 'REGION'", and Garage
// "expected: 'DATE/REGION/s3/aws4_request'".
var expecting = regexp.MustCompile(`expect(?:ing|ed:) '(?:[0-9]{8}/)?([a-z0-9-]+)['/]`)

// after returns the dialect that follows from a refusal of a request in dialect d, nil for the same, and what is different. "" is for one
// that is not worth another try. What the settings say is never changed.
func (s *Store) after(d *dialect, r refusal) (next *dialect, why string) {
	n := *d
	switch auto := s.cfg.URLStyle == "" || s.cfg.URLStyle == "auto"; {
	case s.regionGuessed && d.region == "" && errors.Is(r, errRegion):
		n.region = defaultRegion
		if m := expecting.FindStringSubmatch(r.message); m != nil {
			n.region = m[1]
		}
		return &n, "its region is " + n.region
	case auto && !d.virtual && errors.Is(r, errPathStyle):
		n.virtual = true
		return &n, "it requires virtual-hosted-style URLs"
	case d.certain, r.op != "put" && r.op != "head":
		return nil, ""
	case !d.plain && namesChecksum(r):
		n.plain, n.keepsNone, n.md5 = true, true, md5Sent
		return &n, "it does not support x-amz-checksum headers"
	case !d.plain && unclear(r):
		n.plain, n.keepsNone, n.md5, n.guess = true, true, md5Sent, true
		return &n, "it may not support x-amz-checksum headers"
	case d.guess && unclear(r): // that was not it
		return &dialect{region: d.region, virtual: d.virtual}, ""
	}
	return nil, ""
}

func namesChecksum(r refusal) bool {
	return unclear(r) && strings.Contains(strings.ToLower(r.message), "checksum")
}

// unclear reports whether a store may have refused a request for a header that it does not know.
func unclear(r refusal) bool {
	return errors.Is(r, wire.ErrRefused) && r.status == http.StatusBadRequest || r.status == http.StatusNotImplemented
}

// crcKey is the metadata key of a checksum that the store itself does not keep: 16 hexadecimal digits.
const crcKey = "crc64nvme"

// metadata returns the caller's metadata, and the body's checksum if the store does not keep it and there is room for it.
func (d *dialect) metadata(caller map[string]string, crc uint64) map[string]string {
	size := len(crcKey) + 16
	for k, v := range caller {
		size += len(k) + len(v)
	}
	if !d.keepsNone || size > maxMetadata {
		return caller
	}
	all := map[string]string{crcKey: fmt.Sprintf("%016x", crc)}
	maps.Copy(all, caller)
	return all
}

// maxMetadata is S3's limit in bytes for the metadata of an object.
const maxMetadata = 2 << 10

// takeCRC moves the checksum that metadata has put there from an object's metadata to its place.
func takeCRC(info *objstore.Info) {
	text, ok := info.Metadata[crcKey]
	if !ok {
		return
	}
	delete(info.Metadata, crcKey)
	if sum, err := strconv.ParseUint(text, 16, 64); err == nil && !info.HasCRC {
		info.CRC64NVME, info.HasCRC = sum, true
	}
}

// LearnFrom has s speak to its service as another store does that has found out what the same service takes. An upload is then
// checked from the first one on, also where the service ignores the checksum that s would try first.
func (s *Store) LearnFrom(other objstore.Store) {
	if o, ok := other.(*Store); ok {
		s.dialect.Store(o.dialect.Load())
		s.singleDeletes.Store(o.singleDeletes.Load())
	}
}

// learn replaces the dialect by what change makes of it.
func (s *Store) learn(change func(*dialect)) {
	for {
		d := s.dialect.Load()
		n := *d
		change(&n)
		if n == *d || s.dialect.CompareAndSwap(d, &n) {
			return
		}
	}
}

// contentMD5 returns the header Content-MD5 for a body, "" for none. For a body that has changed since its CRC-64 was computed
// it is a wrong one, so that the store refuses it. ErrChecksum: the store would refuse it for certain, or wrong is true.
func (d *dialect) contentMD5(ctx context.Context, body objstore.Body) (sum string, wrong bool, err error) {
	if d.md5 == md5Off {
		return "", false, nil
	}
	h := md5.New()
	same, err := wire.SumAhead(ctx, body, h)
	if err != nil {
		return "", false, err
	}
	raw := h.Sum(nil)
	if !same {
		if d.md5 == md5Checked {
			return "", true, fmt.Errorf("%w: the data changed after its checksum was computed", objstore.ErrChecksum)
		}
		raw[0] ^= 1
	}
	return base64.StdEncoding.EncodeToString(raw), !same, nil
}
