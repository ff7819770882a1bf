package s3

import (
	"context"
	"errors"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// roleSetting is the source of a role's credentials in messages.
const roleSetting = "store.s3.role_arn"

// roleDuration is the longest session that STS grants for every role and kind of credentials.
const roleDuration = time.Hour

// assumeRole returns the credentials of the role in cfg. base has the credentials that assume it,
// and selects the endpoint of STS.
func assumeRole(cfg location.S3, base aws.Config) aws.CredentialsProvider {
	// If the store ignores AWS_ENDPOINT_URL, so does STS. AWS_ENDPOINT_URL_STS still applies.
	if selfContained(cfg) && cfg.Endpoint == "" {
		base.BaseEndpoint = nil
	}
	client := sts.NewFromConfig(base, func(o *sts.Options) {
		if o.BaseEndpoint != nil { // the SDK refuses both together with an endpoint
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
			o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
		}
	})

	return stscreds.NewAssumeRoleProvider(client, cfg.RoleARN, func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = "tierfs"
		o.Duration = roleDuration
		if cfg.ExternalID != "" {
			o.ExternalID = &cfg.ExternalID
		}
	})
}

// assumed returns the credentials of the role. It attributes a failure to the role, unless the
// credentials that assume it are missing.
func (c *chain) assumed(ctx context.Context) (aws.Credentials, error) {
	found, err := c.role.Retrieve(ctx)
	_, ownMissing := errors.AsType[credentialsError](err)
	if err == nil || ownMissing {
		return found, err
	}
	return found, credentialsError{err, roleSetting, true}
}
