package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/wire"
)

// credentialsTimeout bounds a request for credentials. All who need them wait for the same one.
const credentialsTimeout = 10 * time.Second

// defaultRegion is that of stores other than AWS, which mostly have none.
const defaultRegion = "us-east-1"

// regionOfEndpoint returns the region for an endpoint where the settings name none: that of the SDK's environment, or the default.
func regionOfEndpoint() string {
	return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), defaultRegion)
}

// awsConfig finds region and credentials.
func awsConfig(ctx context.Context, cfg Config, pool *http.Transport) (aws.Config, *wire.Renewable, error) {
	if cfg.AccessKey != "" && cfg.Region != "" {
		keys := credentials.NewStaticCredentialsProvider(cfg.AccessKey, cfg.SecretKey, "")
		return aws.Config{Region: cfg.Region, Credentials: keys}, &wire.Renewable{}, nil
	}
	opts := []func(*config.LoadOptions) error{
		config.WithRegion(cfg.Region),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(cfg.CredentialsTimeout).WithTransportOptions(func(t *http.Transport) {
			t.Proxy = wire.NotForNeighbours(pool.Proxy)
			t.TLSClientConfig.RootCAs = pool.TLSClientConfig.RootCAs
		})),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) {
			o.ExpiryWindow = 5 * time.Minute
			o.ExpiryWindowJitterFrac = 0.5
		}),
	}
	if cfg.AccessKey != "" {
		opts = append(opts, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(cfg.AccessKey, cfg.SecretKey, "")))
	}
	base, err := config.LoadDefaultConfig(ctx, opts...)
	if err != nil {
		return aws.Config{}, nil, fmt.Errorf("settings of the AWS SDK: %w", err)
	}
	if base.Region == "" {
		return aws.Config{}, nil, fmt.Errorf("store.s3.region is not set")
	}
	c := &chain{opts: opts, provider: base.Credentials}
	if cfg.AccessKey == "" {
		c.renewable.Invalidate = c.forget
	}
	base.Credentials = c
	return base, &c.renewable, nil
}

// chain is the SDK's credentials, found anew when a store refused them: the SDK
// remembers for ever what it read in a file.
type chain struct {
	opts      []func(*config.LoadOptions) error
	renewable wire.Renewable

	mu       sync.Mutex // guards what follows
	provider aws.CredentialsProvider
	key      string // that was used last
}

// credentialsError is the failure to find credentials.
type credentialsError struct {
	error
	from string // where the SDK looked for them
	had  bool   // there were some before
}

func (e credentialsError) Unwrap() error { return e.error }

// Source implements wire.NoCredentials.
func (e credentialsError) Source() string { return e.from }

// Classify implements wire.NoCredentials. It tells credentials that are missing or refused from a service of credentials
// that is away. One that never answered may not be there at all. The SDK's own text is
// not kept: it repeats what a credential_process printed, keys included.
func (e credentialsError) Classify() error {
	status, _ := response(e.error)
	code := ""
	if said, ok := errors.AsType[smithy.APIError](e.error); ok {
		code = wire.OneLine(said.ErrorCode())
		if container, ok := said.(interface{ HTTPStatusCode() int }); ok && status == 0 {
			status = container.HTTPStatusCode()
		}
	}
	text := e.from
	if status != 0 {
		text = strings.TrimSpace(fmt.Sprintf("%s: %d %s", text, status, code))
	} else if cause := wire.Cause(e.error); cause != "" {
		text += ": " + cause
	}
	if status >= 500 || status == http.StatusTooManyRequests || status == 0 && e.had && broken(e.error) {
		return fmt.Errorf("%w: the credentials provider is unreachable: %s", objstore.ErrTransient, text)
	}
	return fmt.Errorf("%w: no credentials found (store.s3.access_key is not set): %s; for details, run aws sts get-caller-identity as the same user",
		objstore.ErrAuth, text)
}

// sources are the ways to credentials, as their users know them.
var sources = map[aws.CredentialSource]string{
	aws.CredentialSourceEnvVars:              "environment",
	aws.CredentialSourceEnvVarsSTSWebIDToken: "web identity",
	aws.CredentialSourceProfileSTSWebIDToken: "web identity",
	aws.CredentialSourceProfile:              "profile",
	aws.CredentialSourceProfileSourceProfile: "source_profile",
	aws.CredentialSourceProfileNamedProvider: "credential_source",
	aws.CredentialSourceSTSAssumeRole:        "assumed role",
	aws.CredentialSourceSSO:                  "SSO session",
	aws.CredentialSourceSSOLegacy:            "SSO session",
	aws.CredentialSourceLogin:                "aws login",
	aws.CredentialSourceProcess:              "credential_process",
	aws.CredentialSourceHTTP:                 "container service",
	aws.CredentialSourceIMDS:                 "instance metadata service",
}

// sourceOf names the way by which a provider gets credentials.
func sourceOf(p aws.CredentialsProvider) string {
	var way []string
	if p, ok := p.(aws.CredentialProviderSource); ok {
		for _, source := range p.ProviderSources() {
			if name := sources[source]; name != "" {
				way = append(way, name)
			}
		}
	}
	if way == nil {
		return "the AWS SDK"
	}
	return strings.Join(way, ", ")
}

// Retrieve implements aws.CredentialsProvider.
func (c *chain) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c.mu.Lock()
	provider, had := c.provider, c.key != ""
	c.mu.Unlock()
	found, err := provider.Retrieve(ctx)
	if err != nil {
		return found, credentialsError{err, sourceOf(provider), had}
	}
	c.mu.Lock()
	changed := c.key != "" && c.key != found.AccessKeyID
	c.key = found.AccessKeyID
	c.mu.Unlock()
	if changed {
		c.renewable.Changed()
	}
	return found, nil
}

// forget throws the credentials away, with all that the SDK remembers of where they
// come from. A file that makes no sense now, being written perhaps, may do so later.
func (c *chain) forget() {
	base, err := config.LoadDefaultConfig(context.Background(), c.opts...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.provider = base.Credentials
	} else if cache, ok := c.provider.(*aws.CredentialsCache); ok {
		cache.Invalidate()
	}
}
