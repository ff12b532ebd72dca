// Runs fake-gcs-server on a loopback port, with one bucket: gcs PORT BUCKET TOKEN [CERTIFICATE KEY]
//
// The emulator serves the reads, listings and deletions of the XML API. Of its uploads it has only those to signed URLs, so
// this program presents each upload as one, and collects the parts of multipart uploads itself. It also checks the access
// token and the condition of a write, which the emulator ignores.
package main

import (
	"bytes"
	"crypto/rand"
	"encoding/xml"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"sync"

	"github.com/fsouza/fake-gcs-server/fakestorage"
)

const minPartBytes = 5 << 20

type server struct {
	emulator http.Handler
	token    string
	lock     sync.Mutex
	// The parts of each multipart upload, by their tags.
	uploads map[string]map[string][]byte
}

func main() {
	address := "127.0.0.1:" + os.Args[1]
	// The host is compared without its port, so requests may come through a proxy.
	emulator, err := fakestorage.NewServerWithOptions(fakestorage.Options{NoListener: true, PublicHost: "127.0.0.1"})
	if err != nil {
		log.Fatal(err)
	}
	emulator.CreateBucketWithOpts(fakestorage.CreateBucketOpts{Name: os.Args[2]})
	handler := &server{emulator: emulator.HTTPHandler(), token: os.Args[3], uploads: map[string]map[string][]byte{}}
	if len(os.Args) > 4 {
		log.Fatal(http.ListenAndServeTLS(address, os.Args[4], os.Args[5], handler))
	}
	log.Fatal(http.ListenAndServe(address, handler))
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	switch query := r.URL.Query(); {
	case err != nil:
		fail(w, http.StatusBadRequest, "IncompleteBody")
	case r.Header.Get("Authorization") != "Bearer "+s.token:
		fail(w, http.StatusUnauthorized, "AuthenticationRequired")
	case query.Has("uploads") || query.Has("uploadId"):
		s.multipart(w, r, body)
	case r.Method == http.MethodPut && r.Header.Get("x-goog-if-generation-match") == "0":
		s.create(w, r, body)
	case r.Method == http.MethodPut:
		s.put(w, r, body)
	default:
		s.emulator.ServeHTTP(w, r)
	}
}

func (s *server) put(w http.ResponseWriter, r *http.Request, body []byte) bool {
	signed := httptest.NewRequest(http.MethodPut, r.URL.EscapedPath()+"?X-Goog-Algorithm=none", bytes.NewReader(body))
	signed.Host = r.Host
	response := httptest.NewRecorder()
	s.emulator.ServeHTTP(response, signed)
	w.Header().Set("ETag", `"`+rand.Text()+`"`)
	w.WriteHeader(response.Code)
	return response.Code == http.StatusOK
}

// Writes an object unless it exists.
func (s *server) create(w http.ResponseWriter, r *http.Request, body []byte) {
	s.lock.Lock()
	defer s.lock.Unlock()
	head := httptest.NewRequest(http.MethodHead, r.URL.EscapedPath(), nil)
	head.Host = r.Host
	response := httptest.NewRecorder()
	s.emulator.ServeHTTP(response, head)
	if response.Code == http.StatusOK {
		fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	} else {
		s.put(w, r, body)
	}
}

func (s *server) multipart(w http.ResponseWriter, r *http.Request, body []byte) {
	s.lock.Lock()
	defer s.lock.Unlock()
	query := r.URL.Query()
	id := query.Get("uploadId")
	switch parts := s.uploads[id]; {
	case query.Has("uploads"):
		id = rand.Text()
		s.uploads[id] = map[string][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case parts == nil:
		fail(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut:
		tag := `"part-` + query.Get("partNumber") + `"`
		parts[tag] = body
		w.Header().Set("ETag", tag)
	case r.Method == http.MethodDelete:
		delete(s.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		whole, ok := join(parts, body)
		if !ok {
			fail(w, http.StatusBadRequest, "InvalidPart")
		} else if s.put(w, r, whole) {
			delete(s.uploads, id)
			fmt.Fprint(w, `<CompleteMultipartUploadResult><ETag>"1"</ETag></CompleteMultipartUploadResult>`)
		}
	}
}

// Concatenates the parts that a request to complete an upload lists.
func join(parts map[string][]byte, request []byte) (whole []byte, ok bool) {
	var list struct {
		Part []struct {
			PartNumber int
			ETag       string
		}
	}
	if xml.Unmarshal(request, &list) != nil {
		return nil, false
	}
	for index, listed := range list.Part {
		part, exists := parts[listed.ETag]
		isTooSmall := index+1 < len(list.Part) && len(part) < minPartBytes
		if !exists || isTooSmall || listed.ETag != `"part-`+strconv.Itoa(listed.PartNumber)+`"` {
			return nil, false
		}
		whole = append(whole, part...)
	}
	return whole, true
}

func fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}
