package wire

import (
	"net/http"
	"net/url"
)

// This file keeps released names working.

// CheckAnswer is a released name.
//
// Deprecated: Use [Range.CheckResponse].
func (r Range) CheckAnswer(contentRange string, length int64) error {
	return r.CheckResponse(contentRange, length)
}

// WrongAnswer is a released name.
//
// Deprecated: Use [UnexpectedResponse].
type WrongAnswer = UnexpectedResponse

// NotForNeighbours is a released name.
//
// Deprecated: Use [BypassLocalServices].
func NotForNeighbours(proxy func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return BypassLocalServices(proxy)
}
