package location

import (
	"log/slog"
	"reflect"
	"time"
)

// Config is the part of the [store] settings section that identifies the store and says how to
// reach it.
//
// Each backend has its own field, whose type is the only declaration of that backend's settings.
// The struct tags give the names in the file, in the environment and as flags, the help text, and
// which values are secret ("whole", or "user" if a URL may contain credentials). A field without a
// tag is not a setting; the code that opens the store sets it.
type Config struct {
	Backend               string // the tag of one of the backends below, or sim in tests
	Prefix                string // the prefix of all keys
	ConnectionIdleTimeout time.Duration
	CAFile                string
	Proxy                 string

	FS    FS    `toml:"fs"`
	S3    S3    `toml:"s3"`
	GCS   GCS   `toml:"gcs"`
	Azure Azure `toml:"azure"`
}

// Kinds lists the names of all backends, as used in store.backend.
func Kinds() (names []string) {
	for f := range reflect.TypeFor[Config]().Fields() {
		if name := f.Tag.Get("toml"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// FS contains the settings of a directory store.
type FS struct {
	Path string `toml:"path" help:"The directory to use as the store."`
}

// S3 contains the settings of Amazon S3 or an S3-compatible store.
type S3 struct {
	Bucket            string `toml:"bucket" help:"The bucket."`
	Region            string `toml:"region" help:"The bucket's region. If empty, the AWS SDK's default region is used, or else the region that Amazon S3 names. With store.s3.endpoint, tierfs tries AWS_REGION or us-east-1, and then the region that the server's error names."`
	Endpoint          string `toml:"endpoint" secret:"user" help:"The URL of an S3-compatible store other than AWS."`
	URLStyle          string `toml:"url_style" help:"path: endpoint/bucket/key. virtual: bucket.endpoint/key. auto: virtual for AWS and for stores that reject path-style URLs, otherwise path."`
	AccessKey         string `toml:"access_key" help:"The access key ID of static credentials."`
	SecretKey         string `toml:"secret_key" secret:"whole" help:"The secret access key of static credentials."`
	CredentialsSource string `toml:"credentials_source" help:"static: use only access_key and secret_key. auto: use them if set, otherwise the AWS SDK's default credentials (environment, profile, instance role)."`
	RoleARN           string `toml:"role_arn" help:"The ARN of a role to assume with the other credentials, for example in the bucket's account."`
	ExternalID        string `toml:"external_id" help:"The external ID that the role's trust policy requires."`
	// StorageClass is for callers to pass in objstore.PutOptions when they upload a segment. The
	// backend itself ignores this field.
	StorageClass string `toml:"storage_class" help:"The storage class of segments. If empty, the bucket's default applies. Archive classes are rejected."`
	SSE          string `toml:"sse" help:"Server-side encryption: AES256 or aws:kms. If empty, the bucket's default applies."`
	SSEKMSKey    string `toml:"sse_kms_key" help:"The KMS key for aws:kms. If empty, the account's default key is used."`

	IdleTimeout        time.Duration // a connection that is idle for longer is not reused; 0 = 5 s
	CAFile             string        // PEM certificates to trust in addition to the system's
	Proxy              string        // URL; "" = from the environment
	Log                *slog.Logger  // may be nil
	CredentialsTimeout time.Duration // limits one request for credentials; 0 = 10 s
}

// GCS contains the settings of Google Cloud Storage.
type GCS struct {
	Bucket string `toml:"bucket" help:"The bucket."`
	// Endpoint is a URL with scheme, host and port, or "" for storage.googleapis.com. An http
	// endpoint is assumed to be an emulator, and receives no credentials.
	Endpoint string `toml:"endpoint" secret:"user" help:"The URL of a server other than Google's."`
	// If CredentialsFile is empty, the sources are the environment, gcloud's file and the metadata
	// server.
	CredentialsFile string `toml:"credentials_file" help:"The path of a credentials file. If empty, Application Default Credentials are used."`

	IdleTimeout time.Duration // a connection that is idle for longer is not reused; 0 = 5 s
	CAFile      string        // PEM certificates to trust in addition to the system's
	Proxy       string        // URL; "" = from the environment
}

// Azure contains the settings of Azure Blob Storage.
type Azure struct {
	Account   string `toml:"account" help:"The storage account."`
	Container string `toml:"container" help:"The container."`
	// Endpoint is the URL of the account.
	Endpoint string `toml:"endpoint" secret:"user" help:"The URL of a server other than Azure's."`
	// AccountKey is base64-encoded.
	AccountKey string `toml:"account_key" secret:"whole" help:"The storage account key. If empty, the Azure SDK's default identity is used."`

	IdleTimeout time.Duration // a connection that is idle for longer is not reused; 0 = 5 s
	CAFile      string        // PEM certificates to trust in addition to the system's
	Proxy       string        // URL; "" = from the environment
	Log         *slog.Logger  // may be nil
}
