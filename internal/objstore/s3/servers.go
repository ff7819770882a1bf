package s3

import (
	"encoding/base64"
	"net/http"
	"strings"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// Two servers need special listings, and are recognized by their response headers. The keys of a
// response cannot tell, because a listing that omits keys may still be in ascending order.

// isSeaweedFS reports whether a response came from SeaweedFS.
func isSeaweedFS(m middleware.Metadata) bool {
	return strings.HasPrefix(headerOf(m).Get("Server"), "SeaweedFS")
}

// isRclone reports whether a response came from `rclone serve s3`. That server calls itself
// AmazonS3, but its second request id only repeats the first.
func isRclone(m middleware.Metadata) bool {
	h := headerOf(m)
	id := h.Get("X-Amz-Request-Id")
	return id != "" && h.Get("X-Amz-Id-2") == base64.StdEncoding.EncodeToString([]byte(strings.Repeat(id, 4)))
}

func headerOf(m middleware.Metadata) http.Header {
	if r, ok := awsmiddleware.GetRawResponse(m).(*smithyhttp.Response); ok {
		return r.Header
	}
	return nil
}
