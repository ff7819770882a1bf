package gcs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

func (s *Store) endpoint() transport.Endpoint {
	return transport.Endpoint{Setting: "store.gcs.endpoint", Where: s.where}
}

// failure converts the error of a call to one of objstore's errors, with a one-line message that
// contains no secrets.
func (s *Store) failure(ctx context.Context, op, key string, err error) error {
	return s.endpoint().Failed(ctx, op, key, err, func(err error) error {
		if refusal, ok := errors.AsType[*transport.Refusal](err); ok {
			return objstore.WithRetryAfter(s.classify(ctx, op, key, refusal), transport.RetryAfter(refusal.Header))
		}
		return nil
	})
}

// classify classifies an error response by its reason, or else by its status.
func (s *Store) classify(ctx context.Context, op, key string, r *transport.Refusal) error {
	reason, message := wire.ParseError(string(r.Body))
	text := strings.TrimSpace(fmt.Sprintf("%s returned %d %s", s.where, r.Status, reason))
	if message != "" {
		text += ": " + message
	}
	if r.Status == http.StatusNotFound {
		return s.notFound(ctx, op, key, reason, message, text)
	}
	hint, kind := wire.Classify(r.Status, reason, message)
	if hint != "" {
		text = strings.Replace(hint, fileSetting, s.creds.origin, 1) + ": " + text
	}
	return fmt.Errorf("%w: %s", kind, text)
}

// notFound determines whether a 404 refers to the object or the bucket. The object is missing if
// the message names it; in ambiguous cases a listing decides.
func (s *Store) notFound(ctx context.Context, op, key, reason, message, text string) error {
	if op == "put" || op == "list" || op == "inspect" {
		if reason == "" {
			return fmt.Errorf("%w: store.gcs.endpoint: is this Cloud Storage? %s", objstore.ErrTransient, text)
		}
		return fmt.Errorf("%w: store.gcs.bucket: there is no such bucket %q: %s", objstore.ErrConfig, s.cfg.Bucket, text)
	}
	if message == "No such object: "+s.cfg.Bucket+"/"+key {
		return fmt.Errorf("%w: %s", objstore.ErrNotFound, text)
	}
	page, err := s.listOnce(ctx, key, "", 1)
	switch {
	case err != nil:
		return err
	case len(page.Objects) > 0 && page.Objects[0].Key == key:
		return fmt.Errorf("%w: a listing shows that the object exists: %s", objstore.ErrTransient, text)
	}
	return fmt.Errorf("%w: %s", objstore.ErrNotFound, text)
}
