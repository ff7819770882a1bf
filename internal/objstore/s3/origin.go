package s3

import (
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// origins returns a replacer for error hints. It replaces the name of each setting that is not set
// with the origin of the value that the AWS SDK found instead. cfg is as the user gave it.
func origins(cfg location.S3, base aws.Config, endpoint string) *strings.Replacer {
	var pairs []string
	if c, ok := base.Credentials.(*chain); ok && (cfg.AccessKey == "" || c.role != nil) {
		source := sourceOf(c.provider)
		if c.role != nil {
			source = roleSetting
		}

		access, secret := "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
		if source != sources[aws.CredentialSourceEnvVars] {
			access = "the access key (" + source + ")"
			secret = "the secret key (" + source + ")"
		}
		pairs = append(pairs, "store.s3.access_key", access, "store.s3.secret_key", secret)
	}
	if name := firstSet("AWS_REGION", "AWS_DEFAULT_REGION"); cfg.Region == "" && name != "" {
		pairs = append(pairs, "store.s3.region", name)
	}
	if name := firstSet("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"); cfg.Endpoint == "" && endpoint != "" && name != "" {
		pairs = append(pairs, "store.s3.endpoint", name)
	}
	return strings.NewReplacer(pairs...)
}

// firstSet returns the name of the first environment variable that has a value, or "".
func firstSet(names ...string) string {
	for _, name := range names {
		if os.Getenv(name) != "" {
			return name
		}
	}
	return ""
}
