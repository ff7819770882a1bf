package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/internal/truststore"
)

// credentialsTimeout limits a request for credentials. Concurrent callers share one request.
const credentialsTimeout = 10 * time.Second

// defaultRegion is the region for stores other than AWS, most of which have no regions.
const defaultRegion = "us-east-1"

// regionOfEndpoint returns the region for a custom endpoint if the settings name no region: the
// region from the AWS environment variables, or the default.
func regionOfEndpoint() string {
	return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), defaultRegion)
}

// awsConfig resolves the credentials and the region, which is "" if the SDK finds none either.
func awsConfig(ctx context.Context, cfg location.S3, pool *http.Transport) (aws.Config, *transport.Renewable, error) {
	if selfContained(cfg) && cfg.RoleARN == "" {
		keys := credentials.NewStaticCredentialsProvider(cfg.AccessKey, cfg.SecretKey, "")
		return aws.Config{Region: cfg.Region, Credentials: keys}, &transport.Renewable{}, nil
	}
	httpClient := awshttp.NewBuildableClient().WithTimeout(cfg.CredentialsTimeout)
	opts := []func(*config.LoadOptions) error{
		config.WithRegion(cfg.Region),
		withCABundle,
		config.WithLogger(logging.Nop{}), // it would print a provider's error, which can contain keys
		config.WithHTTPClient(httpClient.WithTransportOptions(func(t *http.Transport) {
			t.Proxy = transport.BypassLocalServices(pool.Proxy)
			t.TLSClientConfig.RootCAs = pool.TLSClientConfig.RootCAs
		})),
	}
	if cfg.AccessKey != "" {
		static := credentials.NewStaticCredentialsProvider(cfg.AccessKey, cfg.SecretKey, "")
		opts = append(opts, config.WithCredentialsProvider(static))
	}
	base, err := config.LoadDefaultConfig(ctx, opts...)
	region := base.Region
	if err == nil && region == "" {
		// The SDK's clients of STS need a region. The credentials from any region are valid in all.
		opts = append(opts, config.WithDefaultRegion(defaultRegion))
		base, err = config.LoadDefaultConfig(ctx, opts...)
	}
	if err != nil {
		return aws.Config{}, nil, fmt.Errorf("settings of the AWS SDK: %w", err)
	}

	c := &chain{opts: opts, provider: base.Credentials, renewal: newRenewal()}
	if cfg.RoleARN != "" {
		base.Credentials = aws.CredentialsProviderFunc(c.own)
		c.role = aws.NewCredentialsCache(assumeRole(cfg, base))
	}
	if cfg.AccessKey == "" || c.role != nil {
		c.renewable.Invalidate = c.forget
	}
	base.Credentials = c
	base.Region = region
	return base, &c.renewable, nil
}

// withCABundle gives the SDK the certificates of AWS_CA_BUNDLE as plain PEM, the only format that the
// SDK can read.
func withCABundle(o *config.LoadOptions) error {
	file := os.Getenv("AWS_CA_BUNDLE")
	if file == "" {
		return nil
	}
	store, err := truststore.ReadFile(file)
	if err != nil {
		return fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	var bundle bytes.Buffer
	for _, certificate := range store.Certificates {
		bundle.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Raw}))
	}
	o.CustomCABundle = &bundle
	return nil
}

// chain wraps the SDK's credential chain, and recreates it when the store rejects the credentials,
// because the SDK caches credentials from a file forever.
type chain struct {
	opts      []func(*config.LoadOptions) error
	role      *aws.CredentialsCache // nil without store.s3.role_arn
	renewable transport.Renewable
	renewal   *renewal

	mu       sync.Mutex // guards the fields below
	provider aws.CredentialsProvider
	key      string // the most recently used access key id
}

// credentialsError reports a failure to find credentials.
type credentialsError struct {
	error
	from string // where the SDK searched
	had  bool   // set if the provider is known to exist
}

func (e credentialsError) Unwrap() error { return e.error }

// Source implements transport.NoCredentials.
func (e credentialsError) Source() string { return e.from }

// Classify implements transport.NoCredentials. It distinguishes missing or rejected credentials from an
// unreachable credentials provider. A provider that has never responded may not exist at all, and
// counts as missing credentials. The SDK's message is dropped, because it repeats the output of a
// credential_process, including keys.
func (e credentialsError) Classify() error {
	status, _ := response(e.error)
	code := ""
	if apiErr, ok := errors.AsType[smithy.APIError](e.error); ok {
		code = transport.OneLine(apiErr.ErrorCode())
		if container, ok := apiErr.(interface{ HTTPStatusCode() int }); ok && status == 0 {
			status = container.HTTPStatusCode()
		}
	}
	text := e.from
	if status != 0 {
		text = strings.TrimSpace(fmt.Sprintf("%s: %d %s", text, status, code))
	} else if cause := transport.Cause(e.error); cause != "" {
		text += ": " + cause
	}

	// STS reports throttling, and an identity provider that it cannot reach, with status 400.
	_, throttled := retry.DefaultThrottleErrorCodes[code]
	unreachable := status == 0 && e.had && broken(e.error)
	switch {
	case throttled, status == http.StatusTooManyRequests:
		return fmt.Errorf("%w: the credentials provider limits its request rate: %s", objstore.ErrThrottled, text)
	case unreachable, status >= 500, code == "IDPCommunicationError":
		return fmt.Errorf("%w: the credentials provider is unreachable: %s", objstore.ErrTransient, text)
	case e.from == roleSetting:
		return fmt.Errorf("%w: cannot assume the role of %s; check the credentials, their permission sts:AssumeRole, "+
			"the role's trust policy and store.s3.external_id", objstore.ErrAuth, text)
	}
	return fmt.Errorf("%w: no credentials found (store.s3.access_key is not set): %s; for details, run aws sts get-caller-identity as the same user",
		objstore.ErrAuth, text)
}

// sources maps credential sources to the names that users know.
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

// sourceOf describes how a provider obtains credentials.
func sourceOf(p aws.CredentialsProvider) string {
	var names []string
	if p, ok := p.(aws.CredentialProviderSource); ok {
		for _, source := range p.ProviderSources() {
			if name := sources[source]; name != "" {
				names = append(names, name)
			}
		}
	}
	if names == nil {
		return "the AWS SDK"
	}
	return strings.Join(names, ", ")
}

// own returns the credentials that the SDK finds, without the role.
func (c *chain) own(ctx context.Context) (aws.Credentials, error) {
	c.mu.Lock()
	provider := c.provider
	had := c.key != ""
	c.mu.Unlock()

	found, err := provider.Retrieve(ctx)
	if err == nil && c.role != nil && found.Expired() { // STS would refuse them, and the role would get the blame
		bypassCache(provider)
		found, err = provider.Retrieve(ctx)
	}
	if err != nil {
		return found, credentialsError{err, sourceOf(provider), had}
	}

	// A Kubernetes Secret or an environment file easily adds a line break.
	found.AccessKeyID = strings.TrimSpace(found.AccessKeyID)
	found.SecretAccessKey = strings.TrimRight(found.SecretAccessKey, "\r\n")
	found.SessionToken = strings.TrimSpace(found.SessionToken)
	return found, nil
}

// Retrieve implements aws.CredentialsProvider.
func (c *chain) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c.mu.Lock()
	source, retrieve := c.provider, c.own
	c.mu.Unlock()
	if c.role != nil {
		source, retrieve = c.role, c.assumed
	}

	found, err := c.renewal.get(ctx, source, retrieve)
	if err != nil {
		return found, err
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

// forget discards the credentials and everything that the SDK has cached about their source. If the
// configuration cannot be loaded now, for example because a file is being written, the old provider
// stays and only its cache is cleared.
func (c *chain) forget() {
	base, err := config.LoadDefaultConfig(context.Background(), c.opts...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.provider = base.Credentials
	} else if cache, ok := c.provider.(*aws.CredentialsCache); ok {
		cache.Invalidate()
	}

	if c.role != nil {
		c.role.Invalidate()
	}
	c.renewal.Forget()
}
