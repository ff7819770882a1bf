package s3

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"

	"github.com/tierfs/tierfs/internal/clock"
)

// instanceKeys issues keys for ten minutes, and gets the same cache as the SDK's provider.
type instanceKeys struct{}

func (instanceKeys) Retrieve(context.Context) (aws.Credentials, error) {
	return aws.Credentials{
		AccessKeyID: "KEY", SecretAccessKey: "s", Source: ec2rolecreds.ProviderName,
		CanExpire: true, Expires: time.Now().Add(10 * time.Minute),
	}, nil
}

func (instanceKeys) UsesRefreshLifecycle() bool { return true }

func (instanceKeys) IsCredentialsProvider(target aws.CredentialsProvider) bool {
	return aws.IsCredentialsProvider(new(ec2rolecreds.Provider), target)
}

// A store that is replaced by a reload is closed while its calls are in flight.
func TestCloseFailsNoWaitingCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRenewal()
		slow := func(ctx context.Context) (aws.Credentials, error) {
			clock.Sleep(ctx, time.Minute)
			return aws.Credentials{AccessKeyID: "KEY"}, ctx.Err()
		}
		time.AfterFunc(time.Second, r.Close)

		keys, err := r.get(t.Context(), nil, slow)
		if err != nil || keys.AccessKeyID != "KEY" {
			t.Errorf("got %q, %v", keys.AccessKeyID, err)
		}
	})
}

func TestExpiredInstanceKeysAreNotUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRenewal()
		defer r.Close()
		cache := aws.NewCredentialsCache(instanceKeys{})

		for range 2 {
			if keys, err := r.get(t.Context(), cache, cache.Retrieve); err != nil || keys.Expired() {
				t.Errorf("got keys that expire in %v, and %v", time.Until(keys.Expires), err)
			}
			time.Sleep(11 * time.Minute)
		}
	})
}

// The time between the first attempt and the expiry is the outage of STS that goes unnoticed.
func TestKeysOfAnHourAreRenewedEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRenewal()
		defer r.Close()
		token := r.tokenOf(aws.Credentials{CanExpire: true, Expires: time.Now().Add(time.Hour)})
		if in := time.Until(token.RenewAt); in != 45*time.Minute {
			t.Errorf("the keys are renewed after %v", in)
		}
	})
}
