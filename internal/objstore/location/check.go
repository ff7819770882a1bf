package location

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// SettingError describes a store setting that cannot work, alone or in combination with other settings.
type SettingError struct {
	Key     string // such as store.s3.endpoint
	Problem string // the fault; never quotes the value, which may be a secret
	Remedy  string // how to fix the setting
}

func (w *SettingError) Error() string { return fmt.Sprintf("%s %s: %s", w.Key, w.Problem, w.Remedy) }

// checks records the first wrong setting.
type checks struct{ first *SettingError }

func (c *checks) must(ok bool, key, problem, remedy string) {
	if !ok && c.first == nil {
		c.first = &SettingError{key, problem, remedy}
	}
}

// words lists the allowed values of enumerated settings. "" is always allowed too, and selects the
// default.
var words = map[string][]string{
	"store.s3.url_style":          {"auto", "path", "virtual"},
	"store.s3.credentials_source": {"auto", "static"},
	"store.s3.sse":                {"", "AES256", "aws:kms"},
}

// Words returns the allowed values of an enumerated setting, such as store.s3.url_style, or nil for
// any other setting.
func Words(key string) []string { return slices.Clone(words[key]) }

func (c *checks) word(key, value string) {
	c.must(value == "" || slices.Contains(words[key], value), key, "is not a valid value",
		fmt.Sprintf("use one of %q", words[key]))
}

// name rejects a URL or a path where only a bucket or container name is expected.
func (c *checks) name(key, value string) {
	_, name, isURL := strings.Cut(value, "://")
	name, prefix, _ := strings.Cut(name[strings.LastIndexByte(name, '@')+1:], "/")
	remedy := fmt.Sprintf("use only the name, %q", name)
	if prefix != "" {
		remedy += ", and put the rest in store.prefix"
	}
	c.must(!isURL, key, "is a URL", remedy)
	c.must(!strings.HasPrefix(value, "arn:aws:s3:::"), key, "is an ARN", "use only the name at its end")
	isAccessPoint := strings.HasPrefix(value, "arn:")
	c.must(isAccessPoint || !strings.Contains(value, "/"), key, "contains a slash", "use only the name, and put the rest in store.prefix")
}

// console matches the hosts of the providers' web consoles.
var console = regexp.MustCompile(`(?i)(^|\.)(console\.aws\.amazon|cloud\.google|portal\.azure|dash\.cloudflare)\.com$`)

// url checks an endpoint, which may be empty.
func (c *checks) url(key, value, remedy string) {
	if value == "" {
		return
	}

	scheme, _, _ := strings.Cut(strings.ToLower(value), "://")
	c.must(scheme == "http" || scheme == "https", key, "does not begin with https:// or http://", remedy)
	u, err := url.Parse(value)
	if err != nil || u.Host == "" {
		c.must(false, key, "is not a URL", remedy)
		return
	}

	port, _ := strconv.Atoi(u.Port())
	c.must(port <= 65535, key, "has a port that is out of range", remedy)
	c.must(!console.MatchString(u.Hostname()), key, "is the address of a web console", remedy)
	c.must(u.User == nil && u.RawQuery == "", key, "contains credentials or a query", remedy)
	c.must(!strings.HasSuffix(u.Host, ".blob.core.windows.net") || len(u.Path) <= 1, key, "has a path", remedy)
}

// regionCode matches every region that the SDK accepts, and the empty one.
var regionCode = regexp.MustCompile(`^[\w.-]*$`)

// Check returns the first setting that cannot work, or nil. It does not check that required
// settings are present.
func (s *S3) Check() *SettingError {
	var c checks
	c.name("store.s3.bucket", s.Bucket)
	c.must(!strings.HasSuffix(s.Bucket, "--x-s3"), "store.s3.bucket", "is a directory bucket, which does not list keys in order", "use a general purpose bucket")
	c.url("store.s3.endpoint", s.Endpoint, `use the form "https://host:9000"`)
	c.must(regionCode.MatchString(s.Region), "store.s3.region", "is not the code of a region", `use the form "eu-west-1"`)
	c.must(!strings.ContainsAny(s.AccessKey, "\r\n"), "store.s3.access_key", "has several lines", "use only the key's ID")
	c.word("store.s3.url_style", s.URLStyle)
	c.word("store.s3.credentials_source", s.CredentialsSource)
	class := strings.ToUpper(s.StorageClass)
	c.must(class != "GLACIER" && class != "DEEP_ARCHIVE", "store.s3.storage_class",
		"is an archive storage class: objects cannot be read until they are restored",
		`use a class with immediate access, such as "STANDARD_IA" (each object is billed for at least 30 days, and reads have a retrieval fee) or "GLACIER_IR" (90 days)`)
	c.word("store.s3.sse", s.SSE)
	c.must(s.SSEKMSKey == "" || s.SSE == "aws:kms", "store.s3.sse_kms_key", "has no effect",
		`set store.s3.sse = "aws:kms", or remove this setting`)
	c.must(s.AccessKey != "" || s.SecretKey == "", "store.s3.access_key", "is missing",
		"set it together with store.s3.secret_key")
	c.must(s.SecretKey != "" || s.AccessKey == "", "store.s3.secret_key", "is missing",
		"set it together with store.s3.access_key")
	c.must(s.CredentialsSource != "static" || s.AccessKey != "", "store.s3.credentials_source", "needs keys",
		`set store.s3.access_key and store.s3.secret_key, or use "auto"`)
	c.must(s.RoleARN == "" || strings.HasPrefix(s.RoleARN, "arn:"), "store.s3.role_arn", "is not an ARN",
		`use the form "arn:aws:iam::123456789012:role/name"`)
	c.must(mayBeRole(s.RoleARN), "store.s3.role_arn", "is not the ARN of a role",
		`name the role to assume, in the form "arn:aws:iam::123456789012:role/name"`)
	c.must(s.ExternalID == "" || s.RoleARN != "", "store.s3.external_id", "has no effect",
		"set store.s3.role_arn, or remove this setting")
	return c.first
}

// mayBeRole reports false for an ARN of AWS IAM whose resource is not a role. Other providers have
// their own rules, so their ARNs pass.
func mayBeRole(arn string) bool {
	// arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE
	parts := strings.SplitN(arn, ":", 6)
	isIAM := len(parts) == 6 && strings.HasPrefix(parts[1], "aws") && parts[2] == "iam"
	if !isIAM {
		return true
	}

	kind, name, _ := strings.Cut(parts[5], "/")
	return kind == "role" && name != ""
}

// Check is like [S3.Check].
func (g *GCS) Check() *SettingError {
	var c checks
	c.name("store.gcs.bucket", g.Bucket)
	c.url("store.gcs.endpoint", g.Endpoint, `use the form "https://host:443", or "" for storage.googleapis.com`)
	c.must(g.CredentialsFile == "" || !strings.HasPrefix(g.Endpoint, "http:"), "store.gcs.credentials_file",
		"would be used without TLS",
		"use https in store.gcs.endpoint, or remove this setting")
	return c.first
}

// Check is like [S3.Check].
func (a *Azure) Check() *SettingError {
	var c checks
	c.name("store.azure.container", a.Container)
	c.url("store.azure.endpoint", a.Endpoint, `use the form "https://account.blob.core.windows.net"`)
	return c.first
}
