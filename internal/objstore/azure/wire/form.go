// Package wire encodes and decodes the wire formats of Azure Blob Storage: tierfs's blob metadata,
// listings, error responses and request signatures. It does no I/O and uses no SDK.
package wire

import (
	"encoding/xml"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// metadataCRC is the metadata name of a blob's checksum.
const metadataCRC = "tierfs_crc64nvme"

// Metadata returns the metadata to store with a blob: m, and the CRC-64/NVME of the blob's bytes.
// Metadata names must be C# identifiers, so a key that begins with a digit gets a leading
// underscore, which objstore's keys never contain.
func Metadata(m map[string]string, crc uint64) map[string]*string {
	sum := fmt.Sprintf("%016x", crc)
	out := map[string]*string{metadataCRC: &sum}
	for k, v := range m {
		if k[0] <= '9' {
			k = "_" + k
		}
		out[k] = &v
	}
	return out
}

// ParseMetadata reverses Metadata. It ignores the case of names.
func ParseMetadata(in map[string]*string) (m map[string]string, crc uint64, hasCRC bool) {
	for k, v := range in {
		k = strings.ToLower(k)
		switch {
		case v == nil:
		case k == metadataCRC:
			sum, err := strconv.ParseUint(*v, 16, 64)
			if err == nil && len(*v) == 16 {
				crc = sum
				hasCRC = true
			}
		default:
			if m == nil {
				m = make(map[string]string, len(in))
			}
			m[strings.TrimPrefix(k, "_")] = *v
		}
	}
	return m, crc, hasCRC
}

// Refusal is the content of an error response. The zero value stands for a body that is not an
// error document.
type Refusal struct {
	Code    string // as in the header x-ms-error-code
	Message string // the first line; the other lines repeat the request's id and time
	Late    bool   // set if the request was rejected for its date
	Header  string // the request header that was rejected or is missing
}

// ParseRefusal decodes the body of an error response.
func ParseRefusal(body []byte) Refusal {
	var doc struct {
		XMLName xml.Name `xml:"Error"`
		Code    string   `xml:"Code"`
		Message string   `xml:"Message"`
		Detail  string   `xml:"AuthenticationErrorDetail"`
		Header  string   `xml:"HeaderName"`
	}
	if err := xml.Unmarshal(body, &doc); err != nil {
		return Refusal{}
	}
	message, _, _ := strings.Cut(strings.TrimSpace(doc.Message), "\n")
	return Refusal{doc.Code, message, strings.Contains(doc.Detail, "Request date header"), doc.Header}
}

// ParseError is like ParseRefusal, but returns only the message and Late.
func ParseError(body []byte) (message string, late bool) {
	r := ParseRefusal(body)
	return r.Message, r.Late
}

// Listing is a page of a listing.
type Listing struct {
	Blobs []Blob
	Next  string // continuation marker; "" on the last page
	// Hierarchical is set if an entry has a resource type, which only accounts with a hierarchical
	// namespace report.
	Hierarchical bool
}

// Blob is an object in a listing.
type Blob struct {
	Name      string
	Size      int64
	Modified  time.Time // zero if the service omits the time
	Directory bool      // a directory of a hierarchical namespace, or a prefix up to the delimiter
}
