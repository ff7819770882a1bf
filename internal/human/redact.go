package human

import (
	"regexp"
	"strings"
)

// credentials matches the part of a URL that may contain a user name and a password. A password may
// contain any character except those that end a URL in a text.
var credentials = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*:/{1,3})[^\s"'<>]*@`)

// signature matches the query parameters with which stores sign a request.
var signature = regexp.MustCompile(`(?i)([?&](?:sig|signature|x-amz-signature|x-amz-credential|x-amz-security-token|x-goog-signature|x-goog-credential|googleaccessid|awsaccesskeyid)=)[^&\s"'<>]+`)

// Redact hides the credentials and signatures of all URLs in text. Every message that repeats user
// input must pass through Redact.
func Redact(text string) string {
	if !strings.Contains(text, ":/") {
		return text
	}
	return signature.ReplaceAllString(credentials.ReplaceAllString(text, "${1}***@"), "${1}***")
}
