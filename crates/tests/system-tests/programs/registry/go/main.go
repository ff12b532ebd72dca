// Tests franz-go's registry client, sr: its Serde with a real topic, and its calls of the REST API.
//
// usage: PROGRAM BOOTSTRAP_SERVERS REGISTRY_URL
// It prints `ok NAME` or `fail NAME: REASON` for each step.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

var (
	ctx, cancel = context.WithTimeout(context.Background(), 2*time.Minute)
	registry    *sr.Client
)

// must returns the value, or ends the step.
func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func equal(what string, found, expected any) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("%s is %v, not %v", what, found, expected))
	}
}

// code returns the registry's error code, or 0 if the call succeeded.
func code[T any](_ T, err error) int {
	var response *sr.ResponseError
	if errors.As(err, &response) {
		return response.ErrorCode
	}
	check(err)
	return 0
}

func avro(name string, fields ...string) sr.Schema {
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))}
}

const seat = `{"name":"seat","type":"int"}`

type ticket struct {
	Seat int `json:"seat"`
}

func serde() {
	const topic = "tickets"
	schema := sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object","properties":{"seat":{"type":"integer"}}}`}
	var serde sr.Serde
	id := must(registry.CreateSchema(ctx, topic+"-value", schema)).ID
	serde.Register(id, ticket{}, sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal))
	client := must(kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ConsumeTopics(topic)))
	defer client.Close()
	check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: serde.MustEncode(ticket{Seat: 12})}).FirstErr())
	fetches := client.PollRecords(ctx, 1)
	check(fetches.Err())
	var found ticket
	check(serde.Decode(fetches.Records()[0].Value, &found))
	equal("the ticket", found, ticket{Seat: 12})
	equal("the schema", must(registry.SchemaByID(ctx, id)), schema)
}

func references() {
	const subject = "rail/station.proto"
	station := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Station { string name = 1; }`}
	must(registry.CreateSchema(ctx, subject, station))
	trip := must(registry.CreateSchema(ctx, "trips-value", sr.Schema{
		Type:       sr.TypeProtobuf,
		Schema:     `syntax = "proto3"; import "rail/station.proto"; message Trip { Station to = 1; }`,
		References: []sr.SchemaReference{{Name: subject, Subject: subject, Version: 1}},
	}))
	equal("the referrers", must(registry.SchemaReferences(ctx, subject, 1)), []sr.SubjectSchema{trip})
	equal("the stored text's id", must(registry.LookupSchema(ctx, "trips-value", trip.Schema)).ID, trip.ID)
	equal("the text", must(registry.SchemaTextByID(ctx, trip.ID)), trip.Schema.Schema)
	equal("the deletion", code(registry.DeleteSubject(ctx, subject, sr.SoftDelete)), 42206)
}

func compatibility() {
	const subject = "seats-value"
	must(registry.CreateSchema(ctx, subject, avro("Seat", seat)))
	stricter := avro("Seat", seat, `{"name":"coach","type":"int"}`)
	result := must(registry.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, stricter))
	equal("the verdict", result.Is, false)
	equal("whether the messages name the field", strings.Contains(strings.Join(result.Messages, " "), "coach"), true)
	check(registry.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForwardTransitive}, subject)[0].Err)
	equal("the level", registry.Compatibility(ctx, subject)[0].Level, sr.CompatForwardTransitive)
	equal("the version", must(registry.CreateSchema(ctx, subject, stricter)).Version, 2)
	check(registry.ResetCompatibility(ctx, subject)[0].Err)
	equal("the default level", registry.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Level, sr.CompatBackward)
}

func deletion() {
	const subject = "berths-value"
	id := must(registry.CreateSchema(ctx, subject, avro("Berth", seat))).ID
	equal("an early hard delete", code(registry.DeleteSubject(ctx, subject, sr.HardDelete)), 40405)
	equal("the soft delete", must(registry.DeleteSubject(ctx, subject, sr.SoftDelete)), []int{1})
	equal("whether it is listed", slices.Contains(must(registry.Subjects(ctx)), subject), false)
	equal("whether it is listed as deleted", slices.Contains(must(registry.Subjects(sr.WithParams(ctx, sr.ShowDeleted))), subject), true)
	must(registry.SchemaByID(ctx, id))
	equal("the hard delete", must(registry.DeleteSubject(ctx, subject, sr.HardDelete)), []int{1})
	equal("the lookup of its id", code(registry.SchemaByID(ctx, id)), 40403)
}

func modes() {
	const subject = "imported-value"
	check(registry.SetMode(ctx, sr.ModeImport, subject)[0].Err)
	imported := must(registry.CreateSchemaWithIDAndVersion(ctx, subject, avro("Imported", seat), 5000, 7))
	equal("the id and the version", []int{imported.ID, imported.Version}, []int{5000, 7})
	check(registry.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err)
	equal("the mode", registry.Mode(ctx, subject)[0].Mode, sr.ModeReadOnly)
	equal("a write", code(registry.CreateSchema(ctx, subject, avro("Imported"))), 42205)
}

func contexts() {
	inside := sr.InContext(ctx, ".night")
	created := must(registry.CreateSchema(inside, "sleepers-value", avro("Sleeper", seat)))
	equal("the subject and the id", []any{created.Subject, created.ID}, []any{":.night:sleepers-value", 1})
	equal("the schema", must(registry.SchemaByID(inside, 1)).Schema, avro("Sleeper", seat).Schema)
	equal("the contexts", must(registry.Contexts(ctx)), []string{".", ".night"})
}

func run(name string, step func()) {
	defer func() {
		if reason := recover(); reason != nil {
			fmt.Printf("fail %s: %s\n", name, strings.ReplaceAll(fmt.Sprint(reason), "\n", " "))
		}
	}()
	step()
	fmt.Println("ok", name)
}

func main() {
	defer cancel()
	registry = must(sr.NewClient(sr.URLs(os.Args[2])))
	run("serde", serde)
	run("references", references)
	run("compatibility", compatibility)
	run("deletion", deletion)
	run("modes", modes)
	run("contexts", contexts)
}
