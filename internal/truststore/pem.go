package truststore

import (
	"encoding/asn1"
	"encoding/base64"
	"regexp"
	"slices"
	"strings"
)

// pemCertificate matches a block with or without line breaks.
var pemCertificate = regexp.MustCompile(`-----BEGIN (?:X509 |X\.509 |TRUSTED )?CERTIFICATE-+([^-]*)`)

func splitPEM(content string) (encoded [][]byte) {
	oneLine := !strings.ContainsAny(strings.TrimSpace(content), "\r\n")
	for _, match := range pemCertificate.FindAllStringSubmatchIndex(content, -1) {
		if isDisabled(content[:match[0]], oneLine) {
			continue
		}
		// Invalid base64 yields an incomplete certificate, which Decode reports.
		der, _ := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(content[match[2]:match[3]]), ""))
		var certificate asn1.RawValue
		trustSettings, err := asn1.Unmarshal(der, &certificate)
		if err != nil {
			encoded = append(encoded, der)
		} else if !rejectsServers(trustSettings) {
			encoded = append(encoded, certificate.FullBytes)
		}
	}
	return encoded
}

// isDisabled reports whether the text before a block makes it a comment. As in Java and OpenSSL, a
// block must begin its line, although it may be indented or follow another block. A bundle in one
// line, as in a Kafka property, may have any text between its blocks.
func isDisabled(before string, oneLine bool) bool {
	line := strings.Trim(before[strings.LastIndexAny(before, "\r\n")+1:], " \t")
	if strings.HasSuffix(line, "#") {
		return true
	}
	followsBlock := strings.HasPrefix(line, "-----") && strings.HasSuffix(line, "-----")
	return !oneLine && line != "" && !followsBlock
}

// rejectsServers reports whether the settings at the end of OpenSSL's TRUSTED CERTIFICATE block
// distrust the certificate for TLS servers, or trust it only for other purposes.
func rejectsServers(der []byte) bool {
	var settings struct {
		Trust  []asn1.ObjectIdentifier `asn1:"optional"`
		Reject []asn1.ObjectIdentifier `asn1:"optional,tag:0"`
	}
	_, _ = asn1.Unmarshal(der, &settings) // other blocks have no settings
	const serverAuth, anyPurpose = "1.3.6.1.5.5.7.3.1", "2.5.29.37.0"
	forServers := func(purpose asn1.ObjectIdentifier) bool {
		return purpose.String() == serverAuth || purpose.String() == anyPurpose
	}
	if slices.ContainsFunc(settings.Reject, forServers) {
		return true
	}
	return len(settings.Trust) > 0 && !slices.ContainsFunc(settings.Trust, forServers)
}
