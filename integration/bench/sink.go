package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

const (
	crcHeader = "X-Amz-Checksum-Crc64nvme"
	sinkStep  = 1 << 20 // bytes that must have arrived before the kernel wakes a sink
)

// sink is an S3 endpoint with one bucket that costs almost no CPU time, like a store on another
// machine. Of a segment or a pack it keeps only the size and the headers, and reports the client's
// checksum as verified. It keeps and verifies all other objects, so tierfs' probe finds the features
// of Amazon S3.
//
// It refuses a read of a segment, and a segment with an MD5, because tierfs needs neither to upload
// to Amazon S3.
type sink struct {
	*httptest.Server
	discarded atomic.Int64 // bytes of segments, counted as they arrive
	down      atomic.Bool  // each request ends its connection

	mu      sync.Mutex
	objects map[string]sinkObject
}

type sinkObject struct {
	size     int64
	body     []byte // nil for a segment
	header   http.Header
	modified time.Time
}

// startSink starts a sink on loopback. Close it.
func startSink() *sink {
	s := &sink{objects: map[string]sinkObject{}}
	s.Server = httptest.NewServer(s)
	return s
}

// sinkStore returns the settings for a sink at an endpoint.
func sinkStore(endpoint string) rig.Store {
	return rig.S3(endpoint, s3test.Region, s3test.Bucket, s3test.AccessKey, s3test.SecretKey, "")
}

func (s *sink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	hasRecords := strings.HasSuffix(key, ".log") || strings.Contains(key, "/pack-")
	switch {
	case s.down.Load():
		panic(http.ErrAbortHandler)
	case r.Method == http.MethodPut && hasRecords:
		s.putSegment(w, r, key)
	case r.Method == http.MethodPut:
		s.put(w, r, key)
	case r.Method == http.MethodDelete:
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPost: // tierfs then deletes one object at a time
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case r.URL.Query().Has("list-type"):
		s.list(w, r)
	default:
		s.get(w, r, key)
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused by the benchmark's discarding endpoint</Message></Error>", code)
}

func (s *sink) put(w http.ResponseWriter, r *http.Request, key string) {
	body, err := io.ReadAll(r.Body)
	if err != nil || r.Header.Get(crcHeader) != transport.EncodeCRC64(objstore.BytesBody(body).CRC64NVME) {
		refuse(w, http.StatusBadRequest, "BadDigest")
		return
	}
	s.commit(w, r, key, body)
}

// commit stores the object of a PUT whose body has arrived, and responds.
func (s *sink) commit(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.objects[key]; exists && r.Header.Get("If-None-Match") == "*" {
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	header := r.Header.Clone()
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return name != crcHeader && !strings.HasPrefix(name, "X-Amz-Meta-")
	})
	header.Set("ETag", fmt.Sprintf("%q", header.Get(crcHeader)))
	s.objects[key] = sinkObject{size: r.ContentLength, body: body, header: header, modified: time.Now()}
	maps.Copy(w.Header(), header)
}

// putSegment takes the connection over from the HTTP server, which would copy the body.
func (s *sink) putSegment(w http.ResponseWriter, r *http.Request, key string) {
	if r.Header.Get("Content-Md5") != "" || r.Header.Get(crcHeader) == "" || r.ContentLength < 0 {
		refuse(w, http.StatusBadRequest, "InvalidRequest")
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		refuse(w, http.StatusInternalServerError, "InternalError")
		return
	}
	defer conn.Close() // after an error, that is the client's response
	if r.Header.Get("Expect") != "" {
		if _, err := io.WriteString(conn, "HTTP/1.1 100 Continue\r\n\r\n"); err != nil {
			return
		}
	}
	early := int64(buffered.Reader.Buffered())
	s.discarded.Add(early)
	if err := s.discard(conn.(*net.TCPConn), r.ContentLength-early); err != nil {
		return
	}
	recorded := httptest.NewRecorder()
	s.commit(recorded, r, key, nil)
	response := recorded.Result()
	response.Close = true
	_ = response.Write(conn) // the client may be gone
}

// discard has the kernel drop the next bytes of a connection, without copying them.
func (s *sink) discard(conn *net.TCPConn, left int64) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Read(func(fd uintptr) (done bool) {
		for left > 0 && failed == nil {
			n, _, errno := unix.Syscall6(unix.SYS_RECVFROM, fd, 0, uintptr(left), unix.MSG_TRUNC, 0, 0)
			switch {
			case errno == unix.EAGAIN:
				failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, int(min(left, sinkStep)))
				return failed != nil
			case errno != 0:
				failed = errno
			case n == 0:
				failed = io.ErrUnexpectedEOF
			default:
				left -= int64(n)
				s.discarded.Add(int64(n))
			}
		}
		return true
	})
	return errors.Join(err, failed)
}

// get responds to a GET or a HEAD. The settings of the bucket count as missing objects.
func (s *sink) get(w http.ResponseWriter, r *http.Request, key string) {
	s.mu.Lock()
	o, exists := s.objects[key]
	s.mu.Unlock()
	switch {
	case !exists:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodHead:
		maps.Copy(w.Header(), o.header)
		w.Header().Set("Content-Length", fmt.Sprint(o.size))
		w.Header().Set("Last-Modified", o.modified.UTC().Format(http.TimeFormat))
	case o.body == nil:
		refuse(w, http.StatusBadRequest, "InvalidRequest")
	default:
		http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.body))
	}
}

// list responds with all keys in one page.
func (s *sink) list(w http.ResponseWriter, r *http.Request) {
	type entry struct {
		Key, LastModified string
		Size              int64
	}
	var result struct {
		XMLName  struct{} `xml:"ListBucketResult"`
		Contents []entry
	}
	query := r.URL.Query()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if o := s.objects[key]; strings.HasPrefix(key, query.Get("prefix")) && key > query.Get("start-after") {
			result.Contents = append(result.Contents, entry{key, o.modified.UTC().Format(time.RFC3339), o.size})
		}
	}
	_ = xml.NewEncoder(w).Encode(result) // the client may be gone
}

// startSinkProcess starts a sink in a process of its own.
func startSinkProcess() (_ *testserver.Process, endpoint string, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, "", err
	}
	return testserver.Start(exec.Command(self, "sink"), "listening on ")
}

// runSink is what such a process does, until it gets SIGTERM.
func runSink([]string) error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	s := startSink()
	defer s.Close()
	fmt.Println("listening on", s.URL)
	<-ctx.Done()
	return nil
}
