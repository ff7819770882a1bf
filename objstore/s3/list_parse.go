package s3

import (
	"bytes"
	"context"
	"io"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// The SDK needs about 25 µs to parse an entry of a listing, and a cluster of 100 brokers has 300,000
// manifests. This file parses the entries of a page if all of them have the plainest form, and leaves
// the rest of the document to the SDK. With any doubt, the SDK gets the whole document.

// maxPlainListing is the size in bytes of the largest response that is searched for plain entries.
const maxPlainListing = 4 << 20

// listObjects sends one ListObjectsV2 request. The entries have at least a key, a size and a time.
func (s *Store) listObjects(ctx context.Context, d *dialect, in *s3.ListObjectsV2Input) (*s3.ListObjectsV2Output, error) {
	var plain plainEntries
	out, err := s.put.ListObjectsV2(ctx, in, d.options,
		s3.WithAPIOptions(plain.register), expectRoot("ListBucketResult"))
	if err == nil && plain.objects != nil {
		out.Contents = plain.objects
	}
	return out, err
}

// plainEntries is a middleware that takes the entries out of a response.
type plainEntries struct{ objects []types.Object }

func (p *plainEntries) register(stack *middleware.Stack) error {
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("tierfsEntries", p.extract), middleware.After)
}

func (p *plainEntries) extract(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
	p.objects = nil
	out, metadata, err := next.HandleDeserialize(ctx, in)
	resp, ok := out.RawResponse.(*smithyhttp.Response)
	if err != nil || !ok || resp.StatusCode >= 300 {
		return out, metadata, err
	}
	document, err := io.ReadAll(io.LimitReader(resp.Body, maxPlainListing))
	if err != nil {
		return out, metadata, err
	}
	if len(document) < maxPlainListing {
		p.objects, document = cutEntries(document)
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(document), resp.Body), resp.Body}
	return out, metadata, nil
}

// cutEntries returns the entries of a listing, and the document without them. It returns no entries and
// the whole document unless they are all plain and consecutive.
func cutEntries(document []byte) (objects []types.Object, remainder []byte) {
	begin, end := []byte("<Contents>"), []byte("</Contents>")
	first := bytes.Index(document, begin)
	if first < 0 || bytes.IndexByte(document, '!') >= 0 { // as in a comment or a CDATA section
		return nil, document
	}
	rest := document[first:]
	for bytes.HasPrefix(rest, begin) {
		entry, after, closed := bytes.Cut(rest, end)
		o, plain := parseEntry(entry)
		if !closed || !plain {
			return nil, document
		}
		objects = append(objects, o)
		rest = bytes.TrimSpace(after)
	}
	remainder = append(document[:first:first], rest...)
	if bytes.Contains(bytes.ToLower(remainder), []byte("contents")) {
		return nil, document
	}
	return objects, remainder
}

// parseEntry accepts an entry whose key is printable ASCII without an escape.
func parseEntry(entry []byte) (o types.Object, plain bool) {
	key := textOf(entry, "<Key>", "</Key>")
	size, errSize := strconv.ParseInt(string(textOf(entry, "<Size>", "</Size>")), 10, 64)
	modified, errTime := time.Parse(time.RFC3339Nano, string(textOf(entry, "<LastModified>", "</LastModified>")))
	special := func(r rune) bool { return r < ' ' || r > '~' || r == '&' || r == '<' || r == '>' }
	if len(key) == 0 || bytes.ContainsFunc(key, special) || errSize != nil || errTime != nil {
		return o, false
	}
	return types.Object{Key: new(string(key)), Size: &size, LastModified: &modified}, true
}

// textOf returns the content of an element, or nil unless the entry has exactly one such element.
func textOf(entry []byte, begin, end string) []byte {
	_, rest, _ := bytes.Cut(entry, []byte(begin))
	text, rest, closed := bytes.Cut(rest, []byte(end))
	if !closed || bytes.Contains(rest, []byte(begin)) {
		return nil
	}
	return text
}
