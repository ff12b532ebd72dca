// The clients of `cargo xtask chaos`: franz-go workloads that record a history, and an admin client.
//
//	chaos-client -bootstrap HOSTS -history FILE [-acks1] [-unclean] [-spare-acks1]
//
// Each line on standard input is a command. It gets one line in response, "ok ..." or "error ...":
//
//	start                           create the topics and start the workloads
//	progress                        NAME=COUNT of completed operations for each workload
//	voters                          ID=DIRECTORY of each voter of the metadata quorum
//	reassign TOPIC PARTITION ID...  start a reassignment
//	elect                           elect the preferred leaders
//	stall MILLISECONDS              set ottla.disk.stall.ms on all brokers
//	finish                          stop writing, drain the consumers and read every topic from its start
//
// The program checks nothing itself. src/chaos/history.rs describes the history's format.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	bootstrap   = flag.String("bootstrap", "", "the brokers")
	historyPath = flag.String("history", "", "the file for the history")
	acks1       = flag.Bool("acks1", false, "write the topic `log` with acks=1")
	unclean     = flag.Bool("unclean", false, "enable unclean leader election for the topic `log`")
	spareAcks1  = flag.Bool("spare-acks1", false, "elect the preferred leaders periodically, but never in the topic `acks1`")

	background = context.Background()
	started    = time.Now()
	history    *os.File
)

// The longest wait for anything that a healthy cluster must do.
const deadline = 120 * time.Second

// now returns the microseconds since 1970, without any step of the wall clock since the start.
func now() int64 { return started.UnixMicro() + time.Since(started).Microseconds() }

// record appends one line to the history.
func record(fields ...any) {
	if _, err := history.WriteString(fmt.Sprintln(fields...)); err != nil {
		log.Fatalf("failed to write the history: %v", err)
	}
}

// newClient returns a client with timeouts short enough to recover between two faults.
func newClient(name string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(clientOptions(name, options...)...)
	if err != nil {
		log.Fatalf("invalid options of %s: %v", name, err)
	}
	return client
}

func clientOptions(name string, options ...kgo.Opt) []kgo.Opt {
	prefix := func() string { return time.Now().UTC().Format("15:04:05.000 ") + name + " " }
	return append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(*bootstrap, ",")...),
		kgo.ClientID(name),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)),
		kgo.DisableClientMetrics(),
		kgo.DialTimeout(time.Second),
		kgo.RequestTimeoutOverhead(2 * time.Second),
		kgo.ProduceRequestTimeout(2 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		kgo.MetadataMinAge(300 * time.Millisecond),
		kgo.MetadataMaxAge(5 * time.Second),
		kgo.AlwaysRetryEOF(),
		kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(0),
		kgo.FetchMaxWait(time.Second),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, options...)
}

// retry calls attempt until it succeeds or the deadline passes.
func retry(attempt func(context.Context) error) error {
	for begin := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(background, 10*time.Second)
		err := attempt(ctx)
		cancel()
		if err == nil || time.Since(begin) > deadline {
			return err
		}
	}
}

// A crew is a set of goroutines that stop together.
type crew struct {
	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup
}

func newCrew() *crew {
	ctx, cancel := context.WithCancel(background)
	return &crew{ctx: ctx, cancel: cancel}
}

// every runs step repeatedly, with a pause in between, and then done.
func (c *crew) every(pause time.Duration, step func(), done ...func()) {
	c.group.Go(func() {
		for c.ctx.Err() == nil {
			step()
			time.Sleep(pause)
		}
		for _, f := range done {
			f()
		}
	})
}

// stop lets each goroutine complete its step.
func (c *crew) stop(name string) {
	c.cancel()
	stopped := make(chan struct{})
	go func() { c.group.Wait(); close(stopped) }()
	select {
	case <-stopped:
	case <-time.After(deadline):
		record("error", "stuck: an operation of the", name, "did not complete on a healthy cluster")
	}
}

func main() {
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds | log.LUTC)
	var err error
	if history, err = os.Create(*historyPath); err != nil {
		log.Fatal(err)
	}
	admin := admin{newClient("admin")}
	work := newWorkloads()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words, response := strings.Fields(input.Text()), ""
		switch words[0] {
		case "start":
			if err = admin.createTopics(); err == nil {
				work.start()
				if *spareAcks1 {
					go admin.rebalanceLeaders()
				}
			}
		case "progress":
			response, err = work.progress(), nil
		case "voters":
			response, err = admin.voters()
		case "reassign":
			err = admin.reassign(words[1], words[2:])
		case "elect":
			err = admin.electPreferred()
		case "stall":
			err = admin.setStallTimeout(words[1])
		case "finish":
			err = work.finish(admin)
		default:
			err = fmt.Errorf("unknown command %q", words[0])
		}
		if err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", response)
		}
	}
}
