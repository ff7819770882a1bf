package location

import (
	"log/slog"
	"reflect"
	"time"
)

// Config is the part of the section [store] of the settings that says which store
// it is and how to reach it.
//
// Each kind of store has a field of its own. That field is the only declaration of the kind's settings: its tags and those of its type
// give their names in the file, in the environment and as flags, what they are for, and which are secret ("whole", or "user" where
// a URL may have one in it). A field without a tag is no setting; whoever opens the store sets it.
type Config struct {
	Backend               string // the tag of one of the kinds below; sim in tests
	Prefix                string // of all keys
	ConnectionIdleTimeout time.Duration
	CAFile                string
	Proxy                 string

	FS    FS    `toml:"fs"`
	S3    S3    `toml:"s3"`
	GCS   GCS   `toml:"gcs"`
	Azure Azure `toml:"azure"`
}

// Kinds lists the names of all kinds of stores, as in store.backend.
func Kinds() (names []string) {
	for f := range reflect.TypeFor[Config]().Fields() {
		if name := f.Tag.Get("toml"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// FS is a directory as a store.
type FS struct {
	Path string `toml:"path" help:"The directory to use as the store."`
}

// S3 is AWS, or what speaks its protocol.
type S3 struct {
	Bucket            string `toml:"bucket" help:"The bucket."`
	Region            string `toml:"region" help:"The bucket's region. If empty, the AWS SDK's default region is used."` // with an endpoint: AWS_REGION, or the region that the store wants
	Endpoint          string `toml:"endpoint" secret:"user" help:"The URL of an S3-compatible store other than AWS."`
	URLStyle          string `toml:"url_style" help:"path: endpoint/bucket/key. virtual: bucket.endpoint/key. auto: virtual for AWS and for stores that reject path-style URLs, otherwise path."`
	AccessKey         string `toml:"access_key" help:"The access key ID of static credentials."`
	SecretKey         string `toml:"secret_key" secret:"whole" help:"The secret access key of static credentials."`
	CredentialsSource string `toml:"credentials_source" help:"static: use only access_key and secret_key. auto: use them if set, otherwise the AWS SDK's default credentials (environment, profile, instance role)."`
	// StorageClass is for whoever stores a segment, in objstore.PutOptions. The store itself does not look at it.
	StorageClass string `toml:"storage_class" help:"The storage class of segments. If empty, the bucket's default applies. Archive classes are rejected."`
	SSE          string `toml:"sse" help:"Server-side encryption: AES256 or aws:kms. If empty, the bucket's default applies."`
	SSEKMSKey    string `toml:"sse_kms_key" help:"The KMS key for aws:kms. If empty, the account's default key is used."`

	IdleTimeout        time.Duration // a connection idle for longer is not used again; 0 = 5 s
	CAFile             string        // PEM certificates to trust beside the system's
	Proxy              string        // URL; "" = from the environment
	Log                *slog.Logger  // may be nil
	CredentialsTimeout time.Duration // of one request for credentials; 0 = 10 s
}

// GCS is Google Cloud Storage.
type GCS struct {
	Bucket string `toml:"bucket" help:"The bucket."`
	// Endpoint is "" for storage.googleapis.com, else a URL of scheme, host and port.
	// One with http is an emulator's: no credentials are sent to it.
	Endpoint        string `toml:"endpoint" secret:"user" help:"The URL of a server other than Google's."`
	CredentialsFile string `toml:"credentials_file" help:"The path of a credentials file. If empty, Application Default Credentials are used."` // environment, gcloud's file, metadata server

	IdleTimeout time.Duration // a connection idle for longer is not used again; 0 = 5 s
	CAFile      string        // PEM certificates to trust beside the system's
	Proxy       string        // URL; "" = from the environment
}

// Azure is Azure Blob Storage.
type Azure struct {
	Account    string `toml:"account" help:"The storage account."`
	Container  string `toml:"container" help:"The container."`
	Endpoint   string `toml:"endpoint" secret:"user" help:"The URL of a server other than Azure's."`                                          // of the account
	AccountKey string `toml:"account_key" secret:"whole" help:"The storage account key. If empty, the Azure SDK's default identity is used."` // base64

	IdleTimeout time.Duration // a connection idle for longer is not used again; 0 = 5 s
	CAFile      string        // PEM certificates to trust beside the system's
	Proxy       string        // URL; "" = from the environment
	Log         *slog.Logger  // may be nil
}
