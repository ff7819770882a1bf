package s3

import (
	"os"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

const (
	fipsVariable      = "AWS_USE_FIPS_ENDPOINT"
	dualStackVariable = "AWS_USE_DUALSTACK_ENDPOINT"
)

// onlyVirtual matches the endpoints of AWS whose names resolve only with a bucket in front.
var onlyVirtual = regexp.MustCompile(`(?i)^https?://s3-(fips|accelerate)[.-]([a-z0-9.-]+\.)?amazonaws\.com(:|/|$)`)

// selfContained reports whether the settings have keys and a region. The endpoint then never comes
// from the SDK's variables or files, because that could move an existing volume to another store.
func selfContained(cfg location.S3) bool { return cfg.AccessKey != "" && cfg.Region != "" }

func isTrue(variable string) bool { return strings.EqualFold(os.Getenv(variable), "true") }

// setEndpoint selects the endpoint and the URL style.
func setEndpoint(o *s3.Options, cfg location.S3) {
	if cfg.Endpoint != "" {
		o.BaseEndpoint = aws.String(cfg.Endpoint)
	} else if selfContained(cfg) {
		o.BaseEndpoint = nil
	}

	// With keys and a region, the SDK has not read these variables.
	if isTrue(fipsVariable) {
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
	}
	if isTrue(dualStackVariable) {
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
	}

	// The SDK refuses both together with an endpoint.
	if o.BaseEndpoint != nil {
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
	}

	switch cfg.URLStyle {
	case "path":
		o.UsePathStyle = true
	case "virtual":
		o.UsePathStyle = false
	default:
		o.UsePathStyle = o.BaseEndpoint != nil && !onlyVirtual.MatchString(*o.BaseEndpoint)
	}
}

// ignoredVariables returns a warning for each variable of the SDK that should select the endpoint,
// and has no effect. endpoint is the one in use, or "" for that of the region.
func ignoredVariables(cfg location.S3, endpoint string) (warnings []string) {
	name := firstSet("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
	expected := name != "" && !isTrue("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
	if expected && endpoint == "" && selfContained(cfg) {
		warnings = append(warnings, name+" is ignored with static keys and a region; to use that endpoint, set store.s3.endpoint")
	}

	for _, v := range []struct{ name, inHost string }{{fipsVariable, "fips"}, {dualStackVariable, "dualstack"}} {
		switch strings.ToLower(os.Getenv(v.name)) {
		case "", "false":
		case "true":
			if endpoint != "" && !strings.Contains(endpoint, v.inHost) {
				warnings = append(warnings, v.name+" is ignored, because an endpoint is set")
			}
		default:
			warnings = append(warnings, v.name+" is ignored, because it is neither true nor false")
		}
	}
	return warnings
}
