package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/tierfs/tierfs/internal/objstore"
)

// unexpectedDocument reports a successful response whose XML root element does not match the
// request.
type unexpectedDocument struct{ root string }

func (e unexpectedDocument) Error() string {
	if e.root == "" {
		return "the body has no XML document"
	}
	return fmt.Sprintf("it begins with <%s>", e.root)
}

// classifyUnexpected classifies e. An error document may come from the store itself, if the failure
// happened after the status was sent.
func (s *Store) classifyUnexpected(e unexpectedDocument) error {
	if e.root == "Error" {
		return fmt.Errorf("%w: %s returned 200 with an error document", objstore.ErrTransient, s.where)
	}
	return fmt.Errorf("%w: %s: the response of %s is not an S3 response: %w", objstore.ErrConfig, s.endpoint().Setting, s.where, e)
}

// expectRoot makes a call fail unless its response is an XML document with the given root element.
// The SDK would otherwise treat another document as an empty listing or an empty deletion result.
func expectRoot(root string) func(*s3.Options) {
	return s3.WithAPIOptions(checkRoot(func(r string) bool { return r == root }))
}

// expectNoDocument is like expectRoot, for a call whose response normally has no body.
func expectNoDocument() func(*s3.Options) {
	return s3.WithAPIOptions(checkRoot(func(r string) bool { return r != "Error" && r != "html" }))
}

func checkRoot(good func(root string) bool) func(*middleware.Stack) error {
	return func(stack *middleware.Stack) error {
		return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("tierfsRoot",
			func(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
				out, metadata, err := next.HandleDeserialize(ctx, in)
				resp, ok := out.RawResponse.(*smithyhttp.Response)
				if err != nil || !ok || resp.StatusCode >= 300 {
					return out, metadata, err
				}
				root, err := rootOf(resp)
				if err == nil && !good(root) {
					err = unexpectedDocument{root}
				}
				return out, metadata, err
			}), middleware.After)
	}
}

// maxProlog limits the bytes before the first element of a response.
const maxProlog = 64 << 10

// rootOf returns the name of a response's root element, or "" if there is none, and restores the
// bytes that it has read. An error comes from the connection.
func rootOf(resp *smithyhttp.Response) (string, error) {
	var seen bytes.Buffer
	body := resp.Body
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&seen, body), body}
	d := xml.NewDecoder(io.TeeReader(io.LimitReader(body, maxProlog), &seen))
	d.Strict = false
	for {
		token, err := d.RawToken()
		if start, ok := token.(xml.StartElement); ok {
			return start.Name.Local, nil
		}
		if _, syntax := err.(*xml.SyntaxError); syntax || err == io.EOF {
			return "", nil
		}
		if err != nil {
			return "", err
		}
	}
}
