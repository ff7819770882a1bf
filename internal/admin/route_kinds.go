package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
)

// A route is one request of the control socket. register adds the server's half. The method call of each
// kind of route is the client's half.
type route interface {
	register(mux *http.ServeMux, d Daemon)
}

// none is a request without a body, or an empty result.
type none struct{}

// A getRoute has at most one query parameter, and responds with one JSON value.
type getRoute[Result any] struct {
	path, parameter string
	serve           func(d Daemon, argument string) (Result, error)
}

func (t getRoute[Result]) register(mux *http.ServeMux, d Daemon) {
	mux.HandleFunc("GET "+t.path, func(w http.ResponseWriter, r *http.Request) {
		result, err := t.serve(d, r.URL.Query().Get(t.parameter))
		respond(w, result, err)
	})
}

func (t getRoute[Result]) call(ctx context.Context, c *Client, argument string) (result Result, err error) {
	path := t.path
	if argument != "" {
		path += "?" + t.parameter + "=" + url.QueryEscape(argument)
	}
	err = c.do(ctx, http.MethodGet, path, none{}, &result)
	return result, err
}

// A postRoute responds with one JSON value.
type postRoute[Request, Result any] struct {
	path  string
	serve func(Daemon, context.Context, Request) (Result, error)
}

func (t postRoute[Request, Result]) register(mux *http.ServeMux, d Daemon) {
	handlePost(mux, t.path, func(ctx context.Context, w http.ResponseWriter, request Request) {
		result, err := t.serve(d, ctx, request)
		respond(w, result, err)
	})
}

func (t postRoute[Request, Result]) call(ctx context.Context, c *Client, request Request) (result Result, err error) {
	err = c.do(ctx, http.MethodPost, t.path, request, &result)
	return result, err
}

// A streamRoute responds with one [Line] per line. The last one has the result or the error.
type streamRoute[Request, Result any] struct {
	path    string
	partial bool                 // an error comes with the result so far
	result  func(*Line) **Result // selects the field of the result
	serve   func(d Daemon, ctx context.Context, r Request, send func(Line)) (Result, error)
}

func (t streamRoute[Request, Result]) register(mux *http.ServeMux, d Daemon) {
	handlePost(mux, t.path, func(ctx context.Context, w http.ResponseWriter, request Request) {
		send := stream(w)
		result, err := t.serve(d, ctx, request, send)

		var last Line
		if err != nil {
			last.Error = err.Error()
		}
		if err == nil || t.partial {
			*t.result(&last) = &result
		}
		send(last)
	})
}

// call passes every line but the last to each.
func (t streamRoute[Request, Result]) call(ctx context.Context, c *Client, request Request, each func(Line)) (Result, error) {
	var result Result
	resp, err := c.send(ctx, http.MethodPost, t.path, request)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()

	lines := json.NewDecoder(resp.Body)
	for {
		var l Line
		err := lines.Decode(&l)
		last := *t.result(&l)
		if err == nil && last != nil {
			result = *last
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return result, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		case err != nil:
			return result, fmt.Errorf("%s: %w: %w", c.socket, ErrConnectionLost, err)
		case l.Error != "":
			return result, errors.New(l.Error)
		case last != nil:
			return result, nil
		}
		each(l)
	}
}

// An execRoute responds with an empty line before the new binary starts, because the exec closes the
// connection. A line with an error follows if the exec fails.
type execRoute struct{ path string }

func (t execRoute) register(mux *http.ServeMux, d Daemon) {
	handlePost(mux, t.path, func(ctx context.Context, w http.ResponseWriter, request UpgradeRequest) {
		commit, err := d.Upgrade(ctx, request)
		if err != nil {
			writeError(w, err)
			return
		}
		send := stream(w)
		send(Line{})
		if err := commit(); err != nil {
			send(Line{Error: err.Error()})
		}
	})
}

func (t execRoute) call(ctx context.Context, c *Client, request UpgradeRequest) error {
	resp, err := c.send(ctx, http.MethodPost, t.path, request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	lines := json.NewDecoder(resp.Body)
	for {
		var l Line
		switch err := lines.Decode(&l); {
		case err != nil: // the new binary is already running
			return nil
		case l.Error != "":
			return errors.New(l.Error)
		}
	}
}

// maxRequestBytes limits the body of a request. The largest request is a SeedRequest, and the
// limit fits 100,000 partitions and their topic ids with names of Kafka's maximum length.
const maxRequestBytes = 64 << 20

// handlePost adds a handler that gets the decoded body of its request.
func handlePost[Request any](mux *http.ServeMux, path string, handle func(context.Context, http.ResponseWriter, Request)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if hasBody(request) {
			err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&request)
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
		}
		handle(r.Context(), w, request)
	})
}

func hasBody(request any) bool {
	_, isNone := request.(none)
	return !isNone
}
