package s3test

import (
	"cmp"
	"io"
	"net/http"
	"strings"
)

// Kind says in what a store differs from Amazon's. The zero value is Amazon's. Each field is one
// difference that users have met.
type Kind struct {
	// RefusesChecksums: it takes no header whose name has "checksum" in it. Refusal is how it says so.
	RefusesChecksums bool
	Refusal          Refusal
	// IgnoresChecksums: it takes those headers, and does nothing with them.
	IgnoresChecksums bool
	// IgnoresMD5: it does not compare Content-MD5 either.
	IgnoresMD5 bool
	// RefusesConditions: it knows no If-None-Match on a PUT.
	RefusesConditions bool
	// RefusesDeleteObjects is how it says that it only deletes one object with one request.
	RefusesDeleteObjects Refusal
	// HidesMissing: it says 403 of a key that is not there, also to who may list.
	HidesMissing bool
	// OnlyVirtual is how it says that the bucket's name must be in the host's.
	OnlyVirtual Refusal
	// Region: it takes no signature for another one. "" is any.
	Region string
	// WrongRegion and WrongMD5 are how it refuses these, if not in Amazon's words. REGION stands
	// for the right one.
	WrongRegion, WrongMD5 Refusal
	// MaxBody: a proxy before it takes no request that is longer. 0 is no limit.
	MaxBody int64
}

// Refusal is an error as a store says it.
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

// What stores say to a header that they do not know. HEADER stands for its name.
var (
	Backblaze  = Refusal{400, "InvalidArgument", "Unsupported header 'HEADER' received for this API call."}
	Cloudflare = Refusal{501, "NotImplemented", "Header 'HEADER' with value '1' not implemented"}
)

// What stores say to a request that they do not have.
var (
	NotImplemented   = Refusal{501, "NotImplemented", "A header you provided implies functionality that is not implemented"}
	MethodNotAllowed = Refusal{405, "MethodNotAllowed", "The specified method is not allowed against this resource."}
)

// What stores say to a bucket's name in the path.
var (
	AlibabaStyle = Refusal{403, "SecondLevelDomainForbidden", "Please use virtual hosted style to access."}
	HuaweiStyle  = Refusal{403, "VirtualHostDomainRequired", "Virtual host domain is required."}
)

// What Garage says in words of its own.
var (
	GarageRegion = Refusal{400, "AuthorizationHeaderMalformed",
		"Authorization header malformed, unexpected scope: '20260615/us-east-1/s3/aws4_request', expected: '20260615/REGION/s3/aws4_request'"}
	GarageMD5 = Refusal{400, "InvalidRequest", "Bad request: Unable to validate content-md5"}
)

var (
	accessDenied = Refusal{403, "AccessDenied", "Access Denied"}
	noSuchKey    = Refusal{404, "NoSuchKey", "The specified key does not exist."}
	badDigest    = Refusal{400, "BadDigest", "The checksum you specified did not match what we received."}
	badRange     = Refusal{416, "InvalidRange", "The requested range is not satisfiable"}
	taken        = Refusal{412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold"}
	otherRegion  = Refusal{400, "AuthorizationHeaderMalformed", "The authorization header is malformed; the region is wrong; expecting 'REGION'"}
)

// page is what nginx sends for an error.
func page(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "text/html")
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
	// the client may be gone
	_, _ = w.Write([]byte("<html><head><title>" + http.StatusText(status) + "</title></head></html>\r\n"))
}

// refusesBody answers a request with too long a body. It reads the body all the same, as proxies
// do: a client that is still sending when the connection ends may never see the answer.
func (k *Kind) refusesBody(w http.ResponseWriter, r *http.Request) bool {
	if k.MaxBody == 0 || r.ContentLength <= k.MaxBody {
		return false
	}
	_, _ = io.Copy(io.Discard, r.Body)
	page(w, http.StatusRequestEntityTooLarge)
	return true
}

// refuses answers a request that this kind of store does not take as it is.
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
