package gcs

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"cloud.google.com/go/auth"
	"cloud.google.com/go/compute/metadata"
)

// metadataServer supplies the credentials of a machine or a pod in Google's cloud. The SDK's own
// provider is not used, because it searches for the server only once in the life of a process, and
// the server is often late when a pod starts.
type metadataServer struct {
	client *metadata.Client
	search func(context.Context) bool
	path   string // of a token
	found  atomic.Bool
}

func newMetadataServer(scopes []string) *metadataServer {
	client := metadata.NewClient(nil)
	query := url.Values{"scopes": {strings.Join(scopes, ",")}}
	return &metadataServer{client: client, search: client.OnGCEWithContext, path: "instance/service-accounts/default/token?" + query.Encode()}
}

// credentials searches for the server, unless an earlier search has found it.
func (m *metadataServer) credentials() (*auth.Credentials, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenTimeout)
	defer cancel()
	if !m.found.Load() && !m.search(ctx) {
		return nil, errors.New("there is no metadata server")
	}

	m.found.Store(true)
	return auth.NewCredentials(&auth.CredentialsOptions{TokenProvider: auth.NewCachedTokenProvider(m, nil)}), nil
}

// Token implements auth.TokenProvider.
func (m *metadataServer) Token(ctx context.Context) (*auth.Token, error) {
	document, err := m.client.GetWithContext(ctx, m.path)
	if err != nil {
		return nil, err
	}

	var token struct {
		Value   string `json:"access_token"`
		Type    string `json:"token_type"`
		Seconds int    `json:"expires_in"`
	}
	if err := json.Unmarshal([]byte(document), &token); err != nil {
		return nil, err
	}
	if token.Value == "" || token.Seconds <= 0 {
		return nil, errors.New("the response has no token")
	}
	return &auth.Token{Value: token.Value, Type: token.Type, Expiry: time.Now().Add(time.Duration(token.Seconds) * time.Second)}, nil
}
