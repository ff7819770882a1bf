package main

import (
	"bytes"
	"image/png"
	"os"
	"testing"
)

// The committed picture is a PNG that is small enough for the README.
func TestPicture(t *testing.T) {
	const maxSize = 150_000
	picture, err := os.ReadFile("../../docs/status-page.png")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := png.Decode(bytes.NewReader(picture)); err != nil || len(picture) > maxSize {
		t.Errorf("the picture has %d bytes, want at most %d: %v", len(picture), maxSize, err)
	}
}
