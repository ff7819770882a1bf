package form

import (
	"encoding/xml"
	"errors"
	"net/http"
	"net/url"
)

// This file keeps released names working.

var errNoListing = errors.New("the response is not a listing")

// ParseListing decodes a page of a listing. Any other document is an error, never an empty listing.
//
// Deprecated: Use azblob, as package azure does.
func ParseListing(body []byte) (Listing, error) {
	var doc struct {
		XMLName xml.Name `xml:"EnumerationResults"`
		Blobs   *struct {
			Entries []struct {
				XMLName xml.Name // Blob or BlobPrefix
				Name    struct {
					Text    string `xml:",chardata"`
					Encoded bool   `xml:",attr"` // set if the name has characters that XML forbids
				}
				Properties struct {
					Size     int64  `xml:"Content-Length"`
					Modified string `xml:"Last-Modified"`
					Type     string `xml:"ResourceType"`
				}
			} `xml:",any"`
		}
		NextMarker string
	}
	if err := xml.Unmarshal(body, &doc); err != nil {
		return Listing{}, err
	}
	if doc.Blobs == nil {
		return Listing{}, errNoListing
	}
	l := Listing{Next: doc.NextMarker, Blobs: make([]Blob, 0, len(doc.Blobs.Entries))}
	for _, b := range doc.Blobs.Entries {
		prefix := b.XMLName.Local == "BlobPrefix"
		if !prefix && b.XMLName.Local != "Blob" {
			continue
		}
		l.Hierarchical = l.Hierarchical || b.Properties.Type != ""
		name := b.Name.Text
		if b.Name.Encoded {
			var err error
			if name, err = url.PathUnescape(name); err != nil {
				return Listing{}, err
			}
		}
		modified, _ := http.ParseTime(b.Properties.Modified)
		l.Blobs = append(l.Blobs, Blob{name, b.Properties.Size, modified, prefix || b.Properties.Type == "directory"})
	}
	return l, nil
}

// ParseRetention decodes an account's service properties and returns the number of days for which
// the account keeps deleted objects, or 0 if soft delete is off.
//
// Deprecated: Use azblob, as package azure does.
func ParseRetention(body []byte) int {
	var doc struct {
		XMLName               xml.Name `xml:"StorageServiceProperties"`
		DeleteRetentionPolicy struct {
			Enabled bool
			Days    int
		}
	}
	if err := xml.Unmarshal(body, &doc); err != nil || !doc.DeleteRetentionPolicy.Enabled {
		return 0
	}
	return doc.DeleteRetentionPolicy.Days
}
