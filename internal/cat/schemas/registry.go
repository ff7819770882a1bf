package schemas

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/truststore"
)

const (
	// CredentialsVariable is the environment variable with USER:PASSWORD for a registry.
	CredentialsVariable = "TIERFS_SCHEMA_REGISTRY_USER_INFO"

	registryTimeout = 30 * time.Second
	// maxResponseSize allows for the escaping of a schema in JSON.
	maxResponseSize = 4 * maxSchemaSize
)

// RegistryOptions say how to reach a registry.
type RegistryOptions struct {
	// URL may have a user and a password, which take precedence over Credentials.
	URL string
	// Credentials is USER:PASSWORD, or empty.
	Credentials string
	// CAFile has certificates to trust in addition to the system's. It may be empty.
	CAFile string
	// Context is the context of all ids. If it is empty, the subject of each field decides.
	Context string
}

// Registry is the [Source] that uses a registry's REST API. It sends no request twice.
type Registry struct {
	client      *sr.Client
	transport   *http.Transport
	location    string // the URL without credentials
	contextName string
	hasContexts bool

	responses map[request]response
	missing   int // the number of responses that found nothing
}

type request struct {
	path    string
	subject string // a query parameter; may be empty
	// mayLackRoute is set if a registry at the right URL can respond with a plain 404.
	mayLackRoute bool
}

type response struct {
	def *definition
	err error
}

// NewRegistry checks the options, and sends no request. Its errors do not contain the password. The
// caller must call [Registry.Connect] before the first lookup, and [Registry.Close] at the end.
func NewRegistry(o RegistryOptions) (*Registry, error) {
	u, err := url.Parse(o.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || strings.Contains(u.Host, ",") ||
		u.RawQuery != "" || u.Fragment != "" || strings.Contains(u.Path, "@") || strings.Contains(u.Path, "://") {
		return nil, errors.New("--schema-registry takes one URL, such as https://registry:8081; percent-encode a password in it")
	}
	user, password, authenticate := strings.Cut(o.Credentials, ":")
	if o.Credentials != "" && !authenticate {
		return nil, errors.New(CredentialsVariable + " must have the form USER:PASSWORD")
	}
	if u.User != nil {
		user = u.User.Username()
		password, _ = u.User.Password()
		authenticate = true
		u.User = nil
	}
	if o.CAFile != "" && u.Scheme != "https" {
		return nil, errors.New("--schema-registry-ca-file needs a URL that begins with https://")
	}
	r := &Registry{location: u.String(), contextName: o.Context, responses: map[request]response{}}
	r.transport, err = newTransport(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("--schema-registry-ca-file: %w", err)
	}
	httpClient := &http.Client{Transport: limitedTransport{r.transport}, Timeout: registryTimeout}
	options := []sr.ClientOpt{sr.URLs(r.location), sr.UserAgent("tierfs"), sr.HTTPClient(httpClient)}
	if authenticate {
		options = append(options, sr.BasicAuth(user, password))
	}
	r.client, err = sr.NewClient(options...)
	return r, err
}

func newTransport(caFile string) (*http.Transport, error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: registryTimeout}
	if caFile == "" {
		return transport, nil
	}
	store, err := truststore.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	store.AddTo(pool)
	transport.TLSClientConfig = &tls.Config{RootCAs: pool}
	return transport, nil
}

// limitedTransport limits the size of responses.
type limitedTransport struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseSize)
	}
	return resp, err
}

// Connect checks that the registry responds, and finds out whether it has several contexts. If it has
// not, an id means the same schema for all topics.
func (r *Registry) Connect(ctx context.Context) error {
	var contexts []string
	err := r.client.Do(ctx, http.MethodGet, "/contexts", nil, &contexts)
	switch status := statusOf(err); {
	case err == nil:
		r.hasContexts = len(contexts) > 1 || (len(contexts) == 1 && contexts[0] != DefaultContext)
	case status == http.StatusNotFound: // Karapace, or Confluent's before version 7
	case status == 0, status == http.StatusUnauthorized:
		return r.unavailable(err)
	default:
		r.hasContexts = true
	}
	if err != nil && !r.hasContexts && r.contextName != "" && r.contextName != DefaultContext {
		return fmt.Errorf("the registry at %s has no contexts; check the URL, or omit --schema-context", r.location)
	}
	return nil
}

// Close closes the idle connections.
func (r *Registry) Close() { r.transport.CloseIdleConnections() }

// statusOf returns the HTTP status of an error, or 0 if it has none.
func statusOf(err error) int {
	if e, ok := errors.AsType[*sr.ResponseError](err); ok {
		return e.StatusCode
	}
	return 0
}

func (r *Registry) unavailable(err error) error {
	status := statusOf(err)
	advice := ""
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		advice = "; check the credentials in " + CredentialsVariable + " or in the URL"
	case status == http.StatusNotFound:
		advice = "; check the URL"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		advice = "; name its CA with --schema-registry-ca-file"
	}
	if status != 0 {
		err = fmt.Errorf("HTTP status %d: %.200w", status, err)
	}
	return fmt.Errorf("%w: the registry at %s: %w%s", cat.ErrSchemasUnavailable, r.location, err, advice)
}

func (r *Registry) byID(ctx context.Context, id schemaID, subject string) ([]*definition, error) {
	req := request{path: "/schemas/ids/" + id.String(), mayLackRoute: id.isGUID || id.number > math.MaxInt32}
	switch {
	case id.isGUID:
		req.path = "/schemas/guids/" + id.String()
	case r.contextName != "":
		req.subject = joinSubject(r.contextName, "")
	case r.hasContexts:
		req.subject = subject
	}
	def, err := r.get(ctx, req)
	if err == nil && def.Subject == "" && len(def.References) > 0 && r.hasContexts {
		err = r.findContext(ctx, req, def)
	}
	return []*definition{def}, err
}

// findContext sets the subject of a schema, which the response for an id may lack. The references of
// the schema are relative to that subject's context.
func (r *Registry) findContext(ctx context.Context, req request, def *definition) error {
	if guid, ok := strings.CutPrefix(req.path, "/schemas/guids/"); ok {
		ids, err := r.client.SchemaIDsByGUID(ctx, guid)
		if err != nil {
			return r.unavailable(err)
		}
		if len(ids) > 0 {
			def.Subject = ":" + ids[0].Context + ":"
		}
		return nil
	}
	var subjects []string
	ctx = sr.WithParams(ctx, sr.ShowDeleted, sr.Subject(req.subject))
	if err := r.client.Do(ctx, http.MethodGet, req.path+"/subjects", nil, &subjects); err != nil {
		return r.unavailable(err)
	}
	if len(subjects) > 0 {
		def.Subject = subjects[0]
	}
	return nil
}

func (r *Registry) byVersion(ctx context.Context, subject string, version int, _ *definition) (*definition, error) {
	return r.get(ctx, request{path: fmt.Sprintf("/subjects/%s/versions/%d", url.PathEscape(subject), version)})
}

// get also finds soft-deleted versions.
func (r *Registry) get(ctx context.Context, req request) (*definition, error) {
	if known, ok := r.responses[req]; ok {
		return known.def, known.err
	}
	if r.missing >= maxFailures {
		return nil, notFoundError{fmt.Errorf("it was not requested, because the registry lacked %d other schemas", r.missing)}
	}
	def := &definition{}
	err := r.client.Do(sr.WithParams(ctx, sr.ShowDeleted, sr.Subject(req.subject)), http.MethodGet, req.path, nil, def)
	refusal, _ := errors.AsType[*sr.ResponseError](err)
	switch status := statusOf(err); {
	case err == nil && def.Schema == "":
		return nil, r.unavailable(errors.New("the response has no schema"))
	case err == nil:
	case status == http.StatusNotFound && refusal.ErrorCode/100 != status && !req.mayLackRoute: // a registry's codes are 404xx
		return nil, r.unavailable(err)
	case status == http.StatusNotFound, status == http.StatusBadRequest, status == http.StatusUnprocessableEntity:
		r.missing++
		err = notFoundError{fmt.Errorf("the registry at %s does not have it: %.200w", r.location, err)}
	case errors.As(err, new(*http.MaxBytesError)):
		err = fmt.Errorf("it has more than %d MiB", maxSchemaSize>>20)
	default:
		return nil, r.unavailable(err)
	}
	r.responses[req] = response{def, err}
	return def, err
}
