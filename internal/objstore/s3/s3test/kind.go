package s3test

import (
	"cmp"
	"io"
	"net/http"
	"strings"
)

// Kind describes how a store differs from Amazon S3. The zero value behaves like Amazon S3. Each
// field is a difference that users have encountered.
type Kind struct {
	// RefusesChecksums rejects every header whose name contains "checksum". Refusal is the error
	// response.
	RefusesChecksums bool
	Refusal          Refusal
	// IgnoresChecksums accepts checksum headers but ignores them.
	IgnoresChecksums bool
	// IgnoresMD5 ignores Content-MD5.
	IgnoresMD5 bool
	// RefusesConditions rejects If-None-Match on a PUT.
	RefusesConditions bool
	// RefusesDeleteObjects is the error response of a store that does not support batch deletes.
	RefusesDeleteObjects Refusal
	// HidesMissing returns 403 for a missing key, even to a client that may list the bucket.
	HidesMissing bool
	// OnlyVirtual is the error response of a store that requires virtual-hosted-style requests.
	OnlyVirtual Refusal
	// Region is the only region for which signatures are accepted. If it is empty, all are
	// accepted.
	Region string
	// WrongRegion and WrongMD5 replace Amazon's responses to these errors. REGION is a placeholder
	// for the correct region.
	WrongRegion, WrongMD5 Refusal
	// MaxBody is the largest request body that a proxy in front of the store accepts, or 0 for no
	// limit.
	MaxBody int64
}

// Refusal is an error response of a store.
type Refusal struct {
	Status        int
	Code, Message string
}

func (e Refusal) send(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(e.Status)
	if e.Code != "" {
		_ = write(w, struct {
			XMLName       struct{} `xml:"Error"`
			Code, Message string
		}{Code: e.Code, Message: e.Message}) // the client may be gone
	}
}

// These are responses to an unsupported header. HEADER is a placeholder for its name.
var (
	Backblaze  = Refusal{400, "InvalidArgument", "Unsupported header 'HEADER' received for this API call."}
	Cloudflare = Refusal{501, "NotImplemented", "Header 'HEADER' with value '1' not implemented"}
)

// These are responses to an unsupported operation.
var (
	NotImplemented   = Refusal{501, "NotImplemented", "A header you provided implies functionality that is not implemented"}
	MethodNotAllowed = Refusal{405, "MethodNotAllowed", "The specified method is not allowed against this resource."}
)

// These are responses to a path-style request.
var (
	AlibabaStyle = Refusal{403, "SecondLevelDomainForbidden", "Please use virtual hosted style to access."}
	HuaweiStyle  = Refusal{403, "VirtualHostDomainRequired", "Virtual host domain is required."}
)

// These responses are specific to Garage.
var (
	GarageRegion = Refusal{400, "AuthorizationHeaderMalformed",
		"Authorization header malformed, unexpected scope: '20260615/us-east-1/s3/aws4_request', expected: '20260615/REGION/s3/aws4_request'"}
	GarageMD5 = Refusal{400, "InvalidRequest", "Bad request: Unable to validate content-md5"}
)

var (
	accessDenied       = Refusal{403, "AccessDenied", "Access Denied"}
	noSuchKey          = Refusal{404, "NoSuchKey", "The specified key does not exist."}
	badDigest          = Refusal{400, "BadDigest", "The checksum you specified did not match what we received."}
	badRange           = Refusal{416, "InvalidRange", "The requested range is not satisfiable"}
	preconditionFailed = Refusal{412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold"}
	otherRegion        = Refusal{400, "AuthorizationHeaderMalformed", "The authorization header is malformed; the region is wrong; expecting 'REGION'"}
)

// page sends an error page like that of nginx.
func page(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "text/html")
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
	// the client may be gone
	_, _ = w.Write([]byte("<html><head><title>" + http.StatusText(status) + "</title></head></html>\r\n"))
}

// refusesBody rejects a request whose body is too long, and reports whether it did. It still reads
// the body, as proxies do, because a client that is sending when the connection closes may never
// see the response.
func (k *Kind) refusesBody(w http.ResponseWriter, r *http.Request) bool {
	if k.MaxBody == 0 || r.ContentLength <= k.MaxBody {
		return false
	}
	_, _ = io.Copy(io.Discard, r.Body)
	page(w, http.StatusRequestEntityTooLarge)
	return true
}

// refuses rejects a request that this kind of store does not support, and reports whether it did.
func (k *Kind) refuses(w http.ResponseWriter, r *http.Request) bool {
	refusal := Refusal{}
	switch {
	case k.OnlyVirtual != Refusal{} && !strings.HasPrefix(r.Host, Bucket+"."):
		refusal = k.OnlyVirtual
	case k.Region != "" && !strings.Contains(r.Header.Get("Authorization"), "/"+k.Region+"/s3/"):
		refusal = cmp.Or(k.WrongRegion, otherRegion)
		refusal.Message = strings.ReplaceAll(refusal.Message, "REGION", k.Region)
	case k.RefusesConditions && r.Header.Get("If-None-Match") != "":
		refusal = NotImplemented
	case r.Method == http.MethodPost:
		refusal = k.RefusesDeleteObjects
	}
	for name := range r.Header {
		if k.RefusesChecksums && strings.Contains(name, "Checksum") {
			refusal = k.Refusal
			refusal.Message = strings.ReplaceAll(refusal.Message, "HEADER", strings.ToLower(name))
		}
	}
	if refusal.Status != 0 {
		refusal.send(w)
	}
	return refusal.Status != 0
}
