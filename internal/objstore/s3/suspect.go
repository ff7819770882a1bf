package s3

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// suspectSetting returns the hint and the error for a refusal that a badly pasted setting explains better
// than its code does, or "". The settings alone prove nothing: an endpoint behind a proxy may have a
// path, and some stores accept any text as a key.
func (s *Store) suspectSetting(r refusal) (hint string, kind error) {
	access, secret := s.cfg.AccessKey, s.cfg.SecretKey
	// A slash or a space in the key breaks the header, which stores report like a wrong region.
	breaksHeader := r.code == "AuthorizationHeaderMalformed" && !expecting.MatchString(r.message) && strings.ContainsAny(access, "/=, ")
	unknownKey := strings.HasPrefix(codes[r.code].hint, "store.s3.access_key") && s.cfg.RoleARN == ""
	switch {
	case strings.Contains(r.message, "must be made to API port"): // MinIO
		return "store.s3.endpoint: is the address of a web console; use the port of the S3 API", objstore.ErrConfig
	case (unknownKey || breaksHeader) && len(access) > len(secret) && !strings.Contains(access, " "):
		return "store.s3.access_key: the store does not know this key, which is longer than store.s3.secret_key; are they swapped?", objstore.ErrAuth
	case breaksHeader:
		return "store.s3.access_key: contains a space, a slash, a comma or an equals sign; use only the key's ID", objstore.ErrAuth
	case r.code == "SignatureDoesNotMatch" && len(secret) > len(strings.Trim(secret, `"'`))+1:
		return "store.s3.secret_key: is in quotes, which count as a part of the key; remove them", objstore.ErrAuth
	case r.code == "NoSuchBucket", r.op == "list" && r.status == http.StatusNotFound && r.code == "NoSuchKey":
		return s.suspectEndpoint(r), objstore.ErrConfig
	}
	return "", nil
}

// suspectEndpoint returns a hint if the endpoint has more than the address of the server, or "".
func (s *Store) suspectEndpoint(r refusal) string {
	u, err := url.Parse(s.cfg.Endpoint)
	switch {
	case err != nil:
	case slices.Contains(strings.Split(u.Path, "/"), s.cfg.Bucket), r.code == "NoSuchKey" && strings.HasPrefix(u.Host, s.cfg.Bucket+"."):
		return "store.s3.endpoint: contains the bucket; name only the server there, and check that store.s3.bucket exists"
	case strings.Trim(u.Path, "/") != "":
		return "store.s3.endpoint: has a path; remove it unless the store needs it, and check that store.s3.bucket exists"
	}
	return ""
}
