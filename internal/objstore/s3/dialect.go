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
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// dialect records which variant of the S3 protocol a store is known to accept. A dialect is
// immutable; the store replaces it as a whole.
//
// Stores differ most in checksums. tierfs sends a body's CRC-64/NVME. Some stores reject every
// x-amz-checksum-* header (Backblaze B2), and others ignore these headers (older Ceph). Most of
// those stores verify Content-MD5, which costs another pass over the body. The first successful Put
// decides the headers of all later Puts, so that the results of a later probe stay valid.
type dialect struct {
	// region is the signing region, or "" for the client's region.
	region string
	// virtual forces virtual-hosted-style URLs, regardless of the endpoint.
	virtual bool

	// plain suppresses all x-amz-checksum-* headers.
	plain bool
	// guess is set if plain was inferred from a rejection that did not mention these headers, and
	// no request has confirmed it yet.
	guess bool
	// certain is set once a Put has succeeded.
	certain bool
	md5     md5Use
	// crcInMetadata is set if the store keeps no CRC-64/NVME, so that tierfs stores it in the
	// metadata.
	crcInMetadata bool
}

// md5Use says whether Puts have a Content-MD5, and what is known about the store's check of it.
//
// The header replaces the CRC-64 on a store that does not check that checksum. Its purpose is to make
// the store reject a body that has changed since the caller computed the CRC-64. Such a Put gets a
// deliberately wrong header, and the response shows what the store does:
//
//	md5Off -> md5Unproven        the store rejects or ignores the CRC-64
//	md5Unproven -> md5Enforced   the store has rejected a wrong header
//	md5Unproven -> md5Off        the store has accepted a wrong header, so the header is useless
type md5Use int

const (
	md5Off      md5Use = iota // Puts have no such header
	md5Unproven               // Puts have the header, but the store may ignore it
	md5Enforced               // Puts have the header, so a successful one confirms the stored bytes
)

// refusal is an error response.
type refusal struct {
	error
	op            string
	status        int
	code, message string
	guess         string // see [Store.guessDenial]
}

func (r refusal) Unwrap() error { return r.error }

// options applies the dialect to the SDK's options for one request.
func (d *dialect) options(o *s3.Options) {
	if d.region != "" {
		o.Region = d.region
	}
	if d.virtual {
		o.UsePathStyle = false
	}
}

// withDialect makes a call in the current dialect. If a rejection shows that the store needs
// another dialect, withDialect immediately repeats the call.
func withDialect[T any](ctx context.Context, s *Store, call func(d *dialect) (T, error)) (none T, _ error) {
	for {
		d, err := s.currentDialect(ctx)
		if err != nil {
			return none, err
		}

		result, err := call(d)
		if err == nil || !s.adapt(d, err) {
			return result, err
		}
	}
}

// adapt updates the dialect after a call in dialect d failed. It reports whether the call should be
// retried.
func (s *Store) adapt(d *dialect, err error) bool {
	r, ok := errors.AsType[refusal](err)
	if !ok {
		return false
	}
	next, why := s.nextDialect(d, r)
	if next == nil {
		return false
	}
	if s.dialect.CompareAndSwap(d, next) && why != "" {
		s.cfg.Log.Info("adapting requests to the store: "+why, "err", err)
	}
	return why != ""
}

// expecting matches the region in a store's response to a signature for the wrong region:
// "expecting 'REGION'", which versitygw writes with double quotes, or, from Garage,
// "expected: 'DATE/REGION/s3/aws4_request'".
var expecting = regexp.MustCompile(`expect(?:ing|ed:) ['"](?:[0-9]{8}/)?([a-z0-9-]+)['"/]`)

// nextDialect returns the dialect to use after a request in dialect d was rejected, or nil for no
// change. why describes the change, and is "" if the request should not be retried. Explicit
// settings are never overridden.
func (s *Store) nextDialect(d *dialect, r refusal) (next *dialect, why string) {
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
		n.plain = true
		n.crcInMetadata = true
		n.md5 = md5Unproven
		return &n, "it does not support x-amz-checksum headers"
	case !d.plain && maybeUnknownHeader(r):
		n.plain = true
		n.crcInMetadata = true
		n.md5 = md5Unproven
		n.guess = true
		return &n, "it may not support x-amz-checksum headers"
	case d.guess && maybeUnknownHeader(r): // the guess was wrong
		return &dialect{region: d.region, virtual: d.virtual}, ""
	}
	return nil, ""
}

func namesChecksum(r refusal) bool {
	return maybeUnknownHeader(r) && strings.Contains(strings.ToLower(r.message), "checksum")
}

// maybeUnknownHeader reports whether a store may have rejected a request because of an unknown
// header.
func maybeUnknownHeader(r refusal) bool {
	badRequest := errors.Is(r, transport.ErrRefused) && r.status == http.StatusBadRequest && !r.Locked()
	return badRequest || r.status == http.StatusNotImplemented
}

// crcKey is the metadata key of the checksum, for stores that do not keep it. The value has 16
// hexadecimal digits.
const crcKey = "crc64nvme"

// metadata returns the caller's metadata, plus the body's checksum if the store does not keep it
// and it fits.
func (d *dialect) metadata(caller map[string]string, crc uint64) map[string]string {
	size := len(crcKey) + 16
	for k, v := range caller {
		size += len(k) + len(v)
	}
	if !d.crcInMetadata || size > maxMetadata {
		return caller
	}
	all := map[string]string{crcKey: fmt.Sprintf("%016x", crc)}
	maps.Copy(all, caller)
	return all
}

// maxMetadata is S3's limit in bytes for the metadata of an object.
const maxMetadata = 2 << 10

// takeCRC moves a checksum that dialect.metadata stored from info.Metadata to info.CRC64NVME.
func takeCRC(info *objstore.Info) {
	text, ok := info.Metadata[crcKey]
	if !ok {
		return
	}
	delete(info.Metadata, crcKey)
	if sum, err := strconv.ParseUint(text, 16, 64); err == nil && !info.HasCRC {
		info.CRC64NVME = sum
		info.HasCRC = true
	}
}

// LearnFrom copies the dialect that other has learned about the same service. Uploads are then
// verified from the start, even if the service ignores the checksum that s would try first.
func (s *Store) LearnFrom(other objstore.Store) {
	if o, ok := other.(*Store); ok {
		s.dialect.Store(o.dialect.Load())
		s.singleDeletes.Store(o.singleDeletes.Load())
	}
}

// learn atomically replaces the dialect with a copy that change has modified.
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

// contentMD5 returns the Content-MD5 header for a body, or "" if the dialect sends none. If the
// body has changed since its CRC-64 was computed, wrong is set and the header is deliberately
// incorrect, so that the store rejects the upload. If the store is known to do that, contentMD5
// returns ErrChecksum instead.
func (d *dialect) contentMD5(ctx context.Context, body objstore.Body) (sum string, wrong bool, err error) {
	if d.md5 == md5Off {
		return "", false, nil
	}
	h := md5.New()
	same, err := transport.SumAhead(ctx, body, h)
	if err != nil {
		return "", false, err
	}
	raw := h.Sum(nil)
	if !same {
		if d.md5 == md5Enforced {
			return "", true, fmt.Errorf("%w: the data changed after its checksum was computed", objstore.ErrChecksum)
		}
		raw[0] ^= 1
	}
	return base64.StdEncoding.EncodeToString(raw), !same, nil
}
