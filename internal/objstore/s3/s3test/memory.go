package s3test

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/crc64nvme"
)

// Bucket is the name of the only bucket of a [Memory].
const Bucket = "bucket"

// Memory is an in-process S3 server with one bucket. It imitates stores that the tests cannot run.
// It listens on loopback and accepts any credentials. [Memory.Allow] sets their permissions.
type Memory struct {
	URL string

	kind    Kind
	refused atomic.Int64 // number of requests rejected as unsupported

	mu       sync.Mutex // guards the fields below
	objects  map[string]*object
	allow    map[string]bool
	requests []string
}

type object struct {
	body     []byte
	modified time.Time
	header   http.Header // the headers of a GET response
}

// StartMemory starts a Memory and stops it when t ends.
func StartMemory(t testing.TB, kind Kind) *Memory {
	m := &Memory{kind: kind, objects: map[string]*object{}}
	srv := httptest.NewServer(m)
	t.Cleanup(func() { srv.CloseClientConnections(); srv.Close() })
	m.URL = srv.URL
	return m
}

// Allow permits only the given actions, such as s3:PutObject. Before the first call, everything is
// allowed.
func (m *Memory) Allow(actions ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.allow = map[string]bool{}
	for _, a := range actions {
		m.allow[a] = true
	}
}

// Keys returns the sorted keys of all objects.
func (m *Memory) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

// Refused returns the number of requests that were rejected as unsupported by this kind of store.
func (m *Memory) Refused() int64 { return m.refused.Load() }

// Requests returns the method and key of each request since the last call, as in "PUT /key".
func (m *Memory) Requests() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.requests
	m.requests = nil
	return all
}

// settings maps the query parameter of each bucket setting to the action that reads the setting.
var settings = map[string]string{
	"versioning": "s3:GetBucketVersioning", "lifecycle": "s3:GetLifecycleConfiguration", "object-lock": "s3:GetBucketObjectLockConfiguration",
	"replication": "s3:GetReplicationConfiguration",
}

// action returns the permission that a request needs, and whether the request reads a bucket
// setting.
func action(r *http.Request, key string) (name string, setting bool) {
	for parameter, name := range settings {
		if r.URL.Query().Has(parameter) {
			return name, true
		}
	}
	switch {
	case r.Method == http.MethodPut:
		return "s3:PutObject", false
	case r.Method == http.MethodPost, r.Method == http.MethodDelete:
		return "s3:DeleteObject", false
	case key == "":
		return "s3:ListBucket", false
	}
	return "s3:GetObject", false
}

// ServeHTTP serves one request.
func (m *Memory) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if m.kind.refusesBody(w, r) {
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if m.kind.refuses(w, r) {
		m.refused.Add(1)
		return
	}
	key := strings.TrimPrefix(r.URL.Path, "/")
	if !strings.HasPrefix(r.Host, Bucket+".") {
		_, key, _ = strings.Cut(key, "/")
	}
	if o := m.change(w, r, key, body); o != nil {
		o.send(w, r)
	}
}

// change handles a request under the lock. If the request reads an existing object, change returns
// the object instead, so that the caller can send it without the lock.
func (m *Memory) change(w http.ResponseWriter, r *http.Request, key string, body []byte) *object {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests = append(m.requests, r.Method+" /"+key)
	name, setting := action(r, key)
	switch {
	case m.allow != nil && !m.allow[name]:
		accessDenied.send(w)
	case setting:
		noSuchKey.send(w)
	case r.Method == http.MethodPut:
		m.put(w, r, key, body)
	case r.Method == http.MethodPost:
		m.deleteMany(w, r, body)
	case r.Method == http.MethodDelete:
		m.delete(w, key)
	case key == "":
		m.list(w, r)
	case m.objects[key] != nil:
		return m.objects[key]
	case m.kind.HidesMissing, m.allow != nil && !m.allow["s3:ListBucket"]:
		accessDenied.send(w)
	default:
		noSuchKey.send(w)
	}
	return nil
}

func crcOf(b []byte) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, crc64nvme.Checksum(b)))
}

const crcHeader = "X-Amz-Checksum-Crc64nvme"

func (m *Memory) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	o := &object{body: body, modified: time.Now(), header: http.Header{}}
	for name, values := range r.Header {
		if strings.HasPrefix(name, "X-Amz-Meta-") || name == "X-Amz-Storage-Class" {
			o.header[name] = values
		}
	}
	sum := ""
	if want := r.Header.Get("Content-Md5"); want != "" && !m.kind.IgnoresMD5 {
		hash := md5.Sum(body)
		if base64.StdEncoding.EncodeToString(hash[:]) != want {
			cmp.Or(m.kind.WrongMD5, badDigest).send(w)
			return
		}
	}
	if !m.kind.IgnoresChecksums && !m.kind.RefusesChecksums {
		if sum = crcOf(body); r.Header.Get(crcHeader) != "" && r.Header.Get(crcHeader) != sum {
			badDigest.send(w)
			return
		}
		o.header.Set(crcHeader, sum)
	}
	if r.Header.Get("If-None-Match") == "*" && m.objects[key] != nil {
		preconditionFailed.send(w)
		return
	}
	o.header.Set("ETag", fmt.Sprintf("%q", hex.EncodeToString(binary.BigEndian.AppendUint64(nil, crc64nvme.Checksum(body)))))
	m.objects[key] = o
	w.Header().Set("ETag", o.header.Get("ETag"))
	if r.Header.Get(crcHeader) != "" && sum != "" {
		w.Header().Set(crcHeader, sum)
	}
}

// send responds to a GET or a HEAD.
func (o *object) send(w http.ResponseWriter, r *http.Request) {
	if len(o.body) == 0 && r.Header.Get("Range") != "" {
		badRange.send(w)
		return
	}
	for name, values := range o.header {
		if name != crcHeader || (r.Header.Get("X-Amz-Checksum-Mode") != "" && r.Method == http.MethodHead) {
			w.Header()[name] = values
		}
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.body))
}

func (m *Memory) delete(w http.ResponseWriter, key string) {
	delete(m.objects, key)
	w.WriteHeader(http.StatusNoContent)
}

func (m *Memory) deleteMany(w http.ResponseWriter, r *http.Request, body []byte) {
	var request struct {
		Object []struct{ Key string }
	}
	hash := md5.Sum(body)
	switch {
	case r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(hash[:]):
		Refusal{400, "InvalidRequest", "Missing required header for this request: Content-MD5"}.send(w)
		return
	case xml.Unmarshal(body, &request) != nil:
		Refusal{400, "MalformedXML", "The XML you provided was not well-formed"}.send(w)
		return
	}
	for _, o := range request.Object {
		delete(m.objects, o.Key)
	}
	_, _ = io.WriteString(w, "<DeleteResult/>") // the client may be gone
}

type listed struct {
	Key, LastModified string
	Size              int
}

func (m *Memory) list(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	after := max(q.Get("start-after"), q.Get("continuation-token"))
	most, err := strconv.Atoi(q.Get("max-keys"))
	if err != nil {
		most = 1000
	}
	response := struct {
		XMLName               struct{} `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []listed
	}{}
	for _, key := range slices.Sorted(maps.Keys(m.objects)) {
		if key <= after || !strings.HasPrefix(key, q.Get("prefix")) {
			continue
		}
		if len(response.Contents) == most {
			response.IsTruncated = true
			response.NextContinuationToken = response.Contents[most-1].Key
			break
		}
		o := m.objects[key]
		response.Contents = append(response.Contents, listed{key, o.modified.UTC().Format(time.RFC3339), len(o.body)})
	}
	_ = write(w, response) // the client may be gone
}

func write(w io.Writer, document any) error {
	b, err := xml.Marshal(document)
	if err == nil {
		_, err = w.Write(b)
	}
	return err
}
