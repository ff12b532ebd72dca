// The producer that uses the HTTP API.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// src/chaos/node.rs has the same port.
const httpPort = "8082"

// writeOverHTTP repeats each request, with its idempotency key and on any broker, until one succeeds.
func (w *workloads) writeOverHTTP() {
	client := &http.Client{Timeout: 3 * time.Second}
	for partition := range topics["web"] {
		process := w.id()
		w.writers.every(500*time.Millisecond, func() {
			begin, r := now(), w.newRecord("web", partition, "")
			err := retry(func(ctx context.Context) error {
				err := post(ctx, client, r)
				if err != nil {
					log.Printf("HTTP write of %s failed: %v", r.Key, err)
				}
				return err
			})
			if err != nil {
				recordWrites("unknown", process, begin, r)
				return
			}
			recordWrites("acked", process, begin, r)
			w.count("web")
		})
	}
}

// post sends the record to a random broker, and sets its offset.
func post(ctx context.Context, client *http.Client, r *kgo.Record) error {
	brokers := strings.Split(*bootstrap, ",")
	host, _, err := net.SplitHostPort(brokers[rand.IntN(len(brokers))])
	if err != nil {
		return err
	}
	url := fmt.Sprintf("http://%s/topics/%s/partitions/%d/records?key=%s", net.JoinHostPort(host, httpPort), r.Topic, r.Partition, r.Key)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(r.Value))
	if err != nil {
		return err
	}
	request.Header.Set("Idempotency-Key", string(r.Key))
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s from %s: %s", response.Status, host, body)
	}
	written := struct{ Offset *int64 }{&r.Offset}
	return json.Unmarshal(body, &written)
}
