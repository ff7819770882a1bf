package main

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// memoryS3 serves an in-memory store as an S3 bucket on loopback. Unlike a server with a file for each
// object, it lists hundreds of thousands of keys without taking the CPU from its client.
type memoryS3 struct {
	*httptest.Server
	store    *sim.Store
	latency  time.Duration
	requests atomic.Int64
}

const (
	metadataHeader = "x-amz-meta-"
	checksumHeader = "X-Amz-Checksum-Crc64nvme"
)

func serveMemory(store *sim.Store, latency time.Duration) *memoryS3 {
	m := &memoryS3{store: store, latency: latency}
	m.Server = httptest.NewServer(m)
	return m
}

func (m *memoryS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.requests.Add(1)
	time.Sleep(m.latency)
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/"+s3test.Bucket), "/")
	var err error
	switch {
	case r.URL.Query().Has("list-type"):
		err = m.list(w, r)
	case key == "":
		err = objstore.ErrUnsupported
	case r.Method == http.MethodPut:
		err = m.put(w, r, key)
	case r.Method == http.MethodDelete:
		err = m.store.Delete(r.Context(), key)
	default:
		err = m.get(w, r, key)
	}
	if err != nil {
		sendS3Error(w, err)
	}
}

func sendS3Error(w http.ResponseWriter, err error) {
	status, code := http.StatusNotImplemented, "NotImplemented"
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		status, code = http.StatusNotFound, "NoSuchKey"
	case errors.Is(err, objstore.ErrExists):
		status, code = http.StatusPreconditionFailed, "PreconditionFailed"
	case errors.Is(err, objstore.ErrChecksum):
		status, code = http.StatusBadRequest, "BadDigest"
	}
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

// list responds with the fields that Amazon S3 sends, because the client has to parse them.
func (m *memoryS3) list(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	page, err := m.store.List(r.Context(), q.Get("prefix"), q.Get("start-after"), objstore.ListOptions{Delimited: q.Has("delimiter")})
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, 32<<10)
	fmt.Fprintf(out, "<ListBucketResult><IsTruncated>%t</IsTruncated>", page.More)
	for _, o := range page.Objects {
		key := html.EscapeString(o.Key)
		if strings.HasSuffix(key, "/") {
			fmt.Fprintf(out, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", key)
			continue
		}
		_, _ = out.Write(appendEntry(out.AvailableBuffer(), key, o)) // the client may be gone
	}
	fmt.Fprint(out, "</ListBucketResult>")
	_ = out.Flush() // the client may be gone
	return nil
}

// appendEntry avoids package fmt, which would take a twentieth of the client's CPU time.
func appendEntry(b []byte, escapedKey string, o objstore.Info) []byte {
	b = append(b, "<Contents><Key>"...)
	b = append(b, escapedKey...)
	b = append(b, "</Key><LastModified>"...)
	b = o.Modified.UTC().AppendFormat(b, time.RFC3339)
	b = append(b, "</LastModified><ETag>&quot;0123456789abcdef0123456789abcdef&quot;</ETag><Size>"...)
	b = strconv.AppendInt(b, o.Size, 10)
	return append(b, "</Size><StorageClass>STANDARD</StorageClass></Contents>"...)
}

func (m *memoryS3) put(w http.ResponseWriter, r *http.Request, key string) error {
	content, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	body := objstore.BytesBody(content)
	checksum := encodeChecksum(body.CRC64NVME)
	if sent := r.Header.Get(checksumHeader); sent != "" && sent != checksum {
		return objstore.ErrChecksum
	}
	o := objstore.PutOptions{IfAbsent: r.Header.Get("If-None-Match") != "", Metadata: map[string]string{}}
	for header, values := range r.Header {
		if name, ok := strings.CutPrefix(strings.ToLower(header), metadataHeader); ok {
			o.Metadata[name] = values[0]
		}
	}
	w.Header().Set(checksumHeader, checksum)
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, body.CRC64NVME))
	_, err = m.store.Put(r.Context(), key, body, o)
	return err
}

func (m *memoryS3) get(w http.ResponseWriter, r *http.Request, key string) error {
	info, err := m.store.Head(r.Context(), key)
	if err != nil {
		return err
	}
	for name, value := range info.Metadata {
		w.Header().Set(metadataHeader+name, value)
	}
	if r.Method == http.MethodHead {
		w.Header().Set(checksumHeader, encodeChecksum(info.CRC64NVME))
	}
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, info.CRC64NVME))
	w.Header().Set("Content-Type", "application/octet-stream")
	content, _ := m.store.Bytes(key)
	http.ServeContent(w, r, "", info.Modified, bytes.NewReader(content))
	return nil
}

func encodeChecksum(crc uint64) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, crc))
}
