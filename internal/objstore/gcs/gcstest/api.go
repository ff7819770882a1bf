package gcstest

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

type bucket struct {
	settings map[string]any
	objects  map[string]*object
	changed  map[string]time.Time // time of the last put or delete, by object name
}

type object struct {
	resource
	data []byte
}

// resource is the API's representation of an object.
type resource struct {
	Kind         string            `json:"kind"`
	Bucket       string            `json:"bucket"`
	Name         string            `json:"name"`
	Size         int64             `json:"size,string"`
	Generation   int64             `json:"generation,string"`
	CRC32C       string            `json:"crc32c"`
	ContentType  string            `json:"contentType"`
	StorageClass string            `json:"storageClass"`
	TimeCreated  time.Time         `json:"timeCreated"`
	Metadata     map[string]string `json:"metadata,omitempty"`
}

func (o *object) set(data []byte) {
	o.data = data
	o.Size = int64(len(data))
	o.CRC32C = encodeCRC(data)
}

func encodeCRC(data []byte) string {
	sum := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}

// refusal is an error response of the API.
type refusal struct {
	status          int
	reason, message string
}

func noBucket() *refusal {
	return &refusal{http.StatusNotFound, "notFound", "The specified bucket does not exist."}
}

// ServeHTTP serves the paths of the API that package gcs uses.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	accept := s.accept
	s.mu.Unlock()
	path, upload := strings.CutPrefix(r.URL.EscapedPath(), "/upload")
	// The parts are BUCKET, "o" and KEY. Slashes in a key are escaped.
	parts := strings.Split(strings.TrimPrefix(path, "/storage/v1/b/"), "/")
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // the escaped path of a URL is well formed
	}
	var response any
	var no *refusal
	switch {
	case accept != nil && !accept(r.Header.Get("Authorization")):
		no = &refusal{http.StatusUnauthorized, "authError", "Invalid Credentials"}
	case upload && r.Method == http.MethodPost && len(parts) == 2:
		response, no = s.insert(parts[0], r)
	case r.Method == http.MethodGet && len(parts) == 1:
		response, no = s.settings(parts[0])
	case r.Method == http.MethodGet && len(parts) == 2:
		response, no = s.list(parts[0], r.URL.Query())
	case r.Method == http.MethodGet && r.URL.Query().Get("alt") == "media":
		s.download(w, r, parts[0], parts[2])
		return
	case r.Method == http.MethodGet:
		response, no = s.find(parts[0], parts[2])
	case r.Method == http.MethodDelete:
		if no = s.remove(parts[0], parts[2]); no == nil {
			w.WriteHeader(http.StatusNoContent)
			return
		}
	default:
		no = &refusal{http.StatusNotFound, "", "Not Found"}
	}
	if no != nil {
		Refuse(w, no.status, no.reason, no.message)
		return
	}
	writeJSON(w, http.StatusOK, response)
}

// Refuse sends an error response in the API's format.
func Refuse(w http.ResponseWriter, status int, reason, message string) {
	writeJSON(w, status, map[string]any{"error": map[string]any{
		"code": status, "message": message,
		"errors": []any{map[string]any{"domain": "global", "reason": reason, "message": message}},
	}})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}

func (s *Server) settings(name string) (any, *refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.buckets[name]
	if !ok {
		return nil, noBucket()
	}
	response := map[string]any{"kind": "storage#bucket", "name": name}
	maps.Copy(response, b.settings)
	return response, nil
}

// find returns the stored object, which is immutable.
func (s *Server) find(bucketName, key string) (*object, *refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.buckets[bucketName]
	if !ok {
		return nil, noBucket()
	}
	o, ok := b.objects[key]
	if !ok {
		return nil, &refusal{http.StatusNotFound, "notFound", "No such object: " + bucketName + "/" + key}
	}
	return o, nil
}

// change records that an object is put or deleted, or returns an error if that exceeds the rate
// limit. The caller holds s.mu.
func (s *Server) change(b *bucket, key string) *refusal {
	if s.slow && time.Since(b.changed[key]) < time.Second {
		return &refusal{http.StatusTooManyRequests, "rateLimitExceeded",
			"The object " + key + " exceeded the rate limit for object mutation operations (create, update, and delete). Please reduce your request rate."}
	}
	b.changed[key] = time.Now()
	return nil
}

func (s *Server) remove(bucketName, key string) *refusal {
	if _, no := s.find(bucketName, key); no != nil {
		return no
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.buckets[bucketName]
	no := s.change(b, key)
	if no == nil {
		delete(b.objects, key)
	}
	return no
}

func (s *Server) list(bucketName string, q url.Values) (any, *refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.buckets[bucketName]
	if !ok {
		return nil, noBucket()
	}
	size, err := strconv.Atoi(q.Get("maxResults"))
	if err != nil || size > 1000 {
		size = 1000
	}
	response := struct {
		Kind  string     `json:"kind,omitempty"`
		Items []resource `json:"items,omitempty"`
		Dirs  []string   `json:"prefixes,omitempty"`
		Next  string     `json:"nextPageToken,omitempty"`
	}{Kind: "storage#objects"}
	if fields := q.Get("fields"); fields != "" && !slices.Contains(strings.Split(fields, ","), "kind") {
		response.Kind = "" // the client did not request this field
	}
	for _, key := range slices.Sorted(maps.Keys(b.objects)) {
		if !strings.HasPrefix(key, q.Get("prefix")) || key < q.Get("startOffset") || key <= q.Get("pageToken") {
			continue
		}
		if name, _, nested := strings.Cut(key[len(q.Get("prefix")):], "/"); nested && q.Get("delimiter") == "/" {
			response.Dirs = slices.Compact(append(response.Dirs, q.Get("prefix")+name+"/"))
			continue
		}
		if len(response.Items) == size {
			response.Next = response.Items[size-1].Name
			break
		}
		response.Items = append(response.Items, b.objects[key].resource)
	}
	return response, nil
}

// insert handles an upload of type multipart, which consists of the resource and then the data.
func (s *Server) insert(bucketName string, r *http.Request) (any, *refusal) {
	o := &object{}
	if err := receive(r, o); err != nil {
		return nil, &refusal{http.StatusBadRequest, "invalid", err.Error()}
	}
	declared := o.CRC32C
	o.set(o.data)
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.buckets[bucketName]
	if !ok {
		return nil, noBucket()
	}
	if declared != "" && declared != o.CRC32C && !s.lenient {
		return nil, &refusal{http.StatusBadRequest, "invalid", fmt.Sprintf("Provided CRC32C %q doesn't match calculated CRC32C %q.", declared, o.CRC32C)}
	}
	if _, taken := b.objects[o.Name]; taken && r.URL.Query().Get("ifGenerationMatch") == "0" {
		return nil, &refusal{http.StatusPreconditionFailed, "conditionNotMet", "At least one of the pre-conditions you specified did not hold."}
	}
	if no := s.change(b, o.Name); no != nil {
		return nil, no
	}
	s.last++
	o.Kind = "storage#object"
	o.Bucket = bucketName
	o.Generation = s.last
	o.TimeCreated = time.Now()
	b.objects[o.Name] = o
	return o.resource, nil
}

// receive reads the whole body of an upload. The resource and the data are each a part with
// headers. It avoids package mime/multipart, which is much slower for large bodies.
func receive(r *http.Request, o *object) error {
	_, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil {
		return err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	parts := bytes.Split(append([]byte("\r\n"), body...), []byte("\r\n--"+params["boundary"]))
	if len(parts) != 4 || len(parts[0]) > 0 || string(bytes.TrimSpace(parts[3])) != "--" {
		return fmt.Errorf("%d parts, not 2, or an end is missing", len(parts)-2)
	}
	_, resource, _ := bytes.Cut(parts[1], []byte("\r\n\r\n"))
	if err := json.Unmarshal(resource, &o.resource); err != nil {
		return err
	}
	_, data, ok := bytes.Cut(parts[2], []byte("\r\n\r\n"))
	o.data = data
	if !ok {
		return errors.New("a part without a head")
	}
	return nil
}

// download serves a range of an object.
func (s *Server) download(w http.ResponseWriter, r *http.Request, bucketName, key string) {
	o, no := s.find(bucketName, key)
	if no != nil {
		http.Error(w, no.message, no.status)
		return
	}
	var first, last int64
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err != nil || first > last {
		http.Error(w, "only ranges are served here", http.StatusNotImplemented)
		return
	}
	if first >= o.Size {
		http.Error(w, "Request range not satisfiable", http.StatusRequestedRangeNotSatisfiable)
		return
	}
	last = min(last, o.Size-1)
	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, o.Size))
	w.Header().Set("Content-Length", strconv.FormatInt(last-first+1, 10))
	w.Header().Set("X-Goog-Generation", strconv.FormatInt(o.Generation, 10))
	w.Header().Set("X-Goog-Stored-Content-Length", strconv.FormatInt(o.Size, 10))
	w.WriteHeader(http.StatusPartialContent)
	_, _ = w.Write(o.data[first : last+1]) // the client may be gone
}
